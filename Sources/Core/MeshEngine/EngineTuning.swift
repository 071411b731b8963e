// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Upper bounds on the engine's queues and tables. `EngineEvent` counts the overflows.
package struct EngineLimits: Sendable {
    package var links: Int = 8192
    /// The connections that stay open only to deliver an approval or a referral.
    package var enrolments: Int = 2048
    /// In a fork, an author signs two commits for one sequence number, and one of them loses. This
    /// many losing commits per author are forwarded to peers.
    package var losingCommitsForwarded = 4096
    package var logsPaused = 10_000
    /// The flow-control window of one link, while there are few links.
    package var bytesInFlight = 4 << 20
    /// The budget that the windows of all links share, in each direction.
    package var bytesInFlightTotal = 128 << 20
    /// The smallest window of a link, however many links there are.
    package var bytesInFlightMin = 64 << 10
    /// The streams of commits that are queued for one peer.
    package var streams = 65_536
    /// The lowest port that a beacon may advertise, apart from this node's own port. Lower ports
    /// belong to other services.
    package var beaconPortMin: UInt16 = 1024
    package var dialsAtOnce = 8
    /// The commits that one peer has announced and that have not arrived yet.
    package var announcements = 256
    /// The logs whose highest seen sequence number is remembered. A central server confirms
    /// deliveries from these, so they must cover the logs to which its fleet writes.
    package var logsSeen: Int = 65_536
    /// The concurrent certificate lookups for one peer.
    package var certificateLookups = 64
    /// The open requests of one peer for the rights to decrement bounded counters.
    package var rightsRequests = 64
    /// The beacon source addresses that are remembered per linked peer. The oldest is evicted.
    package var beaconAddresses = 4
    /// The revocations that are sent on a new link, and the number verified per link.
    package var revocationsPerLink = 64
    /// The anti-entropy messages of one peer that are queued while the store processes another.
    package var turnsWaiting = 4
    /// A link closes at this many invalid signatures within a minute.
    package var strikes = 3

    package init() {}
}

package struct EngineTuning: Sendable {
    /// Up to this many links are checked on every tick, and more only every `linkScanInterval`.
    package var linksPerTickMax = 64
    package var linkScanInterval = Duration.seconds(1)
    /// The interval between anti-entropy rounds with one peer, with 30 % jitter.
    package var syncInterval = Duration.seconds(15)
    /// A revoked node first dials this long after it starts or learns of its revocation.
    package var revokedDialDelay = Duration.seconds(30)
    package var revokedDialInterval = Duration.seconds(600)
    /// An author's losing fork commits are sent again after this long even if it has confirmed
    /// them, because its disk may have been full.
    package var losingCommitsResendInterval = Duration.seconds(3600)
    /// The shortest interval between rounds that are requested because records are missing.
    package var syncPause = Duration.milliseconds(500)
    /// A round is abandoned after this much silence, so that another can begin.
    package var syncSilenceMax = Duration.seconds(30)
    /// How long a departing node waits for a peer to hold all its records.
    package var handOverMax = Duration.seconds(15)
    /// The limit of the back-off while rounds make no progress.
    package var syncIntervalMax = Duration.seconds(600)
    /// How often to rewrite the records whose signature proof was lost to corruption. This
    /// repeats because records are skipped while a server of their site is unreachable.
    package var rewriteInterval = Duration.seconds(60)
    /// The number of rounds that may run back to back.
    package var roundsMax = 32
    /// Silence after which a peer is pinged.
    package var pingInterval = Duration.seconds(3)
    /// A peer that keeps sending is pinged only once in this many intervals, to measure the round
    /// trip.
    package var roundTripFactor = 6
    /// How long a connection may stay open only to deliver an approval or a referral.
    package var enrolmentTimeout = Duration.seconds(10)
    /// A link that closes within this time counts as rejected by the peer.
    package var shortLink = Duration.seconds(5)
    /// A peer is shown as suspect if its pong takes longer.
    package var pongTimeout = Duration.seconds(2)
    /// Silence after which a link is considered dead.
    package var silenceMax = Duration.seconds(20)
    /// A gateway gives up its role after this much silence from the centre, if a pong is overdue.
    package var uplinkSilenceMax: Duration = .seconds(16)
    /// How often the end that dialled pings an idle link. A longer interval delays failover, and a
    /// shorter one takes a site of three servers beyond 60 MB a month.
    package var idlePingInterval: Duration = .milliseconds(14_500)
    /// How often the other end pings it, to measure the round trip and the clock offset.
    package var idleRoundTripInterval: Duration = .seconds(600)
    /// A link that may be idle outlasts `silenceMax` until a ping has waited this long.
    package var idlePongTimeout: Duration = .seconds(4)
    /// Until then, a server links with the centre even if it is not the gateway.
    package var ownUplinkUntil: Instant?
    /// Whether other sites may reach the centre through this server.
    package var carriesOthers: Bool = true
    /// Whether the database is new or restored, so that it should fill from a neighbour.
    package var startsUnfilled: Bool = false
    /// `pingInterval` and `silenceMax` on a metered link.
    package var meteredPingInterval = Duration.seconds(90)
    package var meteredSilenceMax = Duration.seconds(180)
    /// Multiplies `pingInterval` and `silenceMax` within a site, where datagrams probe the peers.
    package var sameSiteFactor = 4
    /// A link within the site closes if a pong takes longer.
    package var sameSiteTimeout = Duration.seconds(5)
    /// With fewer links in its site, a node also dials unknown nodes outside its overlay.
    package var siteLinksMin = 4
    /// How old a link must be before it is closed because the overlay does not need it.
    package var linkAgeMin = Duration.seconds(10)
    /// How long an announced commit may take to arrive on another link.
    package var graftTimeout = Duration.milliseconds(500)
    /// The interval between discovery beacons, with 20 % jitter.
    package var beaconInterval = Duration.seconds(10)
    /// When a link ends, the peer is dialled at the addresses of beacons up to this age.
    package var beaconAgeMax = Duration.seconds(60)
    /// The intervals after the first beacons of a process.
    package var firstBeacons: [Duration] = [100, 100, 300, 300].map { .milliseconds($0) }
    /// How long messages of an unknown author wait for its certificate.
    package var certificateTimeout = Duration.seconds(30)
    /// How long messages wait for any other dependency, such as a record of another log.
    package var dependencyTimeout = Duration.seconds(2)

    package init() {}
}
