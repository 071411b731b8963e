// SPDX-License-Identifier: Apache-2.0

/// Constants that members must agree on; changing one breaks peers. See `MembershipProtocol`.
package enum MembershipSpecification {
    /// The first byte of a datagram.
    package static let version: UInt8 = 1
    /// An encrypted datagram of this size fits one packet on any path, including IPv6 and tunnels.
    package static let datagramBytesMax = 1200
    /// The unencrypted header has the version, the key ID and the counter.
    package static let headerByteCount = 17
    package static let tagByteCount = 16
    package static let payloadBytesMax = datagramBytesMax - headerByteCount - tagByteCount
    /// The maximum number of gossip items in a datagram or message. A longer list is refused.
    package static let rumoursMax = 64
    package static let addressBytesMax = 64
    /// The number of hash rings in the `Overlay` of a large site.
    package static let rings = 4
    /// In a site of up to this size, every member links with every other.
    package static let fullMeshMax = 2 * rings + 1
    /// How far datagrams may be reordered before they are rejected as replays.
    package static let replayWindow: UInt64 = 64
}

/// Timeouts and limits that a node can change without affecting compatibility.
///
/// Sources: Das et al., "SWIM", DSN 2002; Dadgar et al., "Lifeguard", DSN-W 2018.
package struct MembershipTuning: Sendable {
    /// SWIM's protocol period: the time between two routine probes.
    package var period = Duration.seconds(1)
    /// How long to wait for a direct ack before probing through relays.
    package var timeout = Duration.milliseconds(500)
    /// The same for a member that is suspect or accused, or whose link has just broken. A relay
    /// also waits this long before it sends a nack.
    package var urgentTimeout = Duration.milliseconds(200)
    /// The number of relays of an indirect probe.
    package var relays = 3
    /// The minimum suspicion timeout, which is multiplied by log₁₀ of the number of members.
    package var suspicion = Duration.seconds(2)
    /// An unconfirmed suspicion lasts this many times longer.
    package var suspicionFactor = 6
    /// How many confirmations reduce the suspicion timeout to its minimum.
    package var accusers = 3
    /// How long a neighbour counts as alive on gossip alone before it is probed.
    package var unverifiedTimeout = Duration.seconds(5)
    /// How long relayed acks are trusted after a member's last own proof of liveness.
    package var relayTrust = Duration.seconds(10)
    /// How long the member then has to supply a new proof.
    package var proofTimeout = Duration.seconds(3)
    package var dialTimeout = Duration.seconds(10)
    /// The worst local health score. Probe timeouts are multiplied by one plus the score.
    package var healthMax = 8
    /// A longer gap between ticks means that this process was paused, and must not blame its peers.
    package var pauseMax = Duration.seconds(3)
    /// The initial backoff between probes of an unreachable member. It doubles each time.
    package var awayBackoff = Duration.seconds(2)
    package var awayBackoffMax = Duration.seconds(60)
    /// The minimum time between two refutations of accusations against this node.
    package var refutationInterval = Duration.milliseconds(200)
    /// A rumour is piggybacked this many times per decimal digit of the number of members.
    package var retransmitFactor = 4
    /// The maximum number of rumours that wait to be piggybacked.
    package var rumoursWaiting = 4096
    /// The maximum number of vouches that wait for a certificate. A vouch is a neighbour's signed
    /// statement of whether it can reach a member of another site, the subject.
    package var vouchesWaiting = 1024
    /// The maximum number of neighbours whose vouches for one subject are stored.
    package var vouchers = 64
    /// The maximum number of probes that this node relays at once.
    package var relayedMax = 64

    package init() {}
}
