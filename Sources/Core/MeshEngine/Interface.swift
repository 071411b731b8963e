// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshDiscovery
package import MeshLink
package import MeshMembership
package import MeshReplication
package import MeshTrust

/// Identifies a link on this node. The numbers increase, and a process never reuses one.
package struct LinkID: Hashable, Comparable, Sendable {
    package let number: UInt64

    package init(_ number: UInt64) { self.number = number }

    package static func < (lhs: LinkID, rhs: LinkID) -> Bool { lhs.number < rhs.number }
}

/// Everything that the engine reacts to. The *host* is the program that runs the engine.
///
/// Counter *rights* are the amount that a server may subtract from a bounded counter by itself. A
/// *fence* is a server's promise never to apply a client request that another server has refused.
package enum Input: Sendable {
    /// Time has passed. `wall` is the system clock, in milliseconds since 1970.
    case tick(wall: UInt64)

    // MARK: From the network

    /// A handshake has completed, and the peer is authenticated.
    case linkUp(LinkID, LinkMachine.Peer, LinkOrigin)
    case linkDown(LinkID, reason: CloseReason)
    case message(LinkID, [UInt8])
    /// Part of a message has arrived, or the peer has acknowledged part of one.
    case progress(LinkID)
    /// The link at this end of a tunnel has written bytes, or has closed.
    case tunnel(TunnelID, TunnelEvent)
    /// A datagram has arrived. Its source has no port.
    case datagram([UInt8], from: String)
    /// An authentic beacon of another node has arrived. Its `cost` is as in `LinkOrigin`.
    case beaconReceived(NodeID, Incarnation, address: Address, cost: Int = 0)
    /// Another process has sent a beacon under this node's key.
    case cloneBeaconReceived
    /// Another process keeps using this key, possibly on another LAN.
    case cloneDetected
    case dialFailed(address: Address, DialFailure)
    /// A dial made no link, because it reached a server in the `avoiding` set of `Effect.dial`.
    case dialAvoided(Address, NodeID)
    /// This host has gained an interface or an address.
    case networkChanged
    /// Addresses learnt by gossip are dialled only within these networks.
    case mayDial([IPNetwork])
    /// Neighbours can dial this server at these IP addresses, the preferred one first.
    case listening(hosts: [String])

    // MARK: From the store, at the start or after a transaction

    /// This node's own commits are durable.
    case committed([CommitsMessage])
    case revoked([Revocation])
    /// An operator has changed groups or seeds. The state includes all such changes.
    case fleetChanged(FleetState)
    case knownNodes([KnownNode])
    /// The store keeps commits of these nodes that have lost a fork.
    case hasLosingCommits(of: [NodeID])
    /// The centre had confirmed this much of the site's logs before the start.
    case restoredConfirmations([StoredDelivery])
    /// The local records are encrypted with this key, which peers must keep in escrow.
    case encrypted(under: StorageCipher)

    // MARK: Responses of the store

    case ingested(LinkID, IngestRequest, IngestOutcome)
    /// The store has computed one step of an anti-entropy round.
    case syncComputed(LinkID, SyncSession, SyncStepResult)
    /// The store has read a page of commits for a peer. `rest` is nil after the last page.
    case streamRead(LinkID, [CommitsMessage], rest: StreamRequest?)
    /// The certificate is verified and saved; nil if it was refused.
    case certificateVerified(LinkID, Certificate?)
    /// The certificates are in order of age, the newest last.
    case certificatesFound(LinkID, [[UInt8]])
    case revocationVerified(LinkID, isValid: Bool)
    case commitFound(LinkID, LogName, UInt64, CommitLookup)
    /// The page is nil if the store has failed.
    case pageRead(BarrierID, StatePage?)
    /// The check is nil if the store has failed.
    case listingChecked(LinkID, ScopeListing, ListingCheck?)
    case storeCounted(StoreCounts)
    case counterScopesListed(CounterListing)
    /// A peer's request for counter rights was granted, or there were none to give.
    case rightsTransferred(LinkID)
    /// The digest names the peer's key; nil if it could not be saved.
    case keyEscrowed(LinkID, Digest?)
    case escrowedKeyFound(LinkID, Bytes32?)
    /// Responds to `Effect.storeFence`, and repeats its request number.
    case fenceDecided(LinkID, UInt64, isStored: Bool)

    // MARK: From waiting writes

    /// A write is durable here, and waits until other servers hold it too.
    case acknowledge(AckTracker.PendingWrite)
    /// A write waits for rights to subtract from a counter.
    case seekRights(RightsSearch.WaitingWrite)
    /// The store has changed its directory of the holders of counter rights.
    case rightsChanged(RightsDirectory.Update)
    /// Begins passing this server's counter rights on before a shutdown. The response is
    /// `readyToStop`.
    case stopping
    /// Asks the neighbours never to apply a refused request. The response is `fenceRoundEnded`.
    case fence(FenceRound)
    /// A waiting write, or a request for rights, may have timed out.
    case writeTimerFired

    // MARK: From the host's services

    case hostState(HostState)
    /// Replaces the scopes in which this server has to catch up with its peers, each with the
    /// earliest time whose state is good enough. `Engine.inclusions` has the results.
    case awaitScopes([Scope: Instant])
    /// Asks the linked servers of this site for new inclusions of these scopes.
    case refreshScopes([Scope])
    /// Pings the linked servers of this site, so that their silence shows within a second.
    case pingNeighbours
    /// A fact for this server's own report has changed.
    case maintenance(MaintenanceFact)
    /// The bytes that have arrived of each release that may be downloaded now, by manifest.
    case downloading([Digest: UInt64])

    // MARK: From an operator

    /// Starts an anti-entropy round with every peer. Corruption in the store causes one too.
    case syncNow
    /// Asks for the proof that this server and each of these linked peers include the other's state
    /// at `since`. The caller repeats it every second until `Engine.mutualProgress` has the proofs.
    case syncWith([NodeID], since: Instant)
    /// Prepares to leave the mesh: looks for a peer that has all records of this node's `scopes`.
    /// The caller refuses writes from before this input until the response.
    case handOver(scopes: [Scope], isForced: Bool)
    /// A server of a sharded centre is about to leave, and serves no site until `cancelDeparture`.
    case drain
    case cancelDeparture
    /// Announces that this node has left the mesh.
    case leave
    /// Lets a server fetch its escrowed storage key, if it connects from this address.
    case unlock(NodeID, host: String)
}

/// What the store remembers about another node across restarts.
package struct KnownNode: Sendable {
    package let certificate: Certificate
    /// The address at which it was last reached; nil if this node has never reached it by a dial.
    package let address: Address?
    /// The signed announcement that it has left the mesh; nil if it has not left.
    package let departure: [UInt8]?
    /// What `StoreRequest.saveSilence` has stored for it.
    package let silence: [UInt8]?
    package let report: (bytes: [UInt8], age: Duration)?
    /// Its certificates from earlier enrolment tickets.
    package let earlier: [Certificate]

    package init(
        _ certificate: Certificate, address: Address? = nil, departure: [UInt8]? = nil,
        silence: [UInt8]? = nil, report: (bytes: [UInt8], age: Duration)? = nil,
        earlier: [Certificate] = []
    ) {
        self.silence = silence
        self.report = report
        self.earlier = earlier
        self.certificate = certificate
        self.address = address
        self.departure = departure
    }
}

/// What the transport knows about a link's connection.
package struct LinkOrigin: Sendable {
    /// The other end, `host:port`.
    package let remote: String
    /// The address that was dialled; nil if the peer dialled, or if the link is carried.
    package let dialled: Address?
    /// Whether the peer is on a local segment.
    package internal(set) var isLocal: Bool
    /// Whether discovery runs on that segment, which excludes tunnels and loopback.
    package let isOnDiscoveryLAN: Bool
    /// The interface of that segment; nil if the peer is on none.
    package let interface: String?
    /// The host part of `remote`; nil if it cannot be dialled.
    package let host: String?
    /// A fresh random key, under which this node will receive the peer's datagrams.
    package let datagramKey: Bytes32
    /// An estimate of the round trip, used until a ping has measured it.
    package let roundTrip: Duration
    /// Whether this server pays for traffic to other sites.
    package let isMetered: Bool
    /// The host's rank for the path. A link moves to an address with a lower cost.
    package var cost: Int = 0
    private var tunnel: TunnelEnd?

    /// The server of another site through which the link runs, if any.
    package var carrier: Certificate? { tunnel?.carrier }
    /// Whether this server has opened the link.
    package var isOutgoing: Bool { tunnel?.id.isOutgoing ?? (dialled != nil) }

    package init(through tunnel: TunnelEnd, datagramKey: Bytes32, isMetered: Bool = false) {
        self.init(
            remote: "via \(tunnel.carrier.ticket.fullName)", dialled: nil, isLocal: false,
            host: nil, datagramKey: datagramKey, isMetered: isMetered)
        self.tunnel = tunnel
    }

    package init(
        remote: String, dialled: Address?, isLocal: Bool, isOnDiscoveryLAN: Bool = false,
        interface: String? = nil, host: String?, datagramKey: Bytes32, roundTrip: Duration = .zero,
        isMetered: Bool = false
    ) {
        self.isMetered = isMetered
        self.roundTrip = roundTrip
        self.isOnDiscoveryLAN = isOnDiscoveryLAN
        self.remote = remote
        self.dialled = dialled
        self.isLocal = isLocal
        self.interface = interface
        self.host = host
        self.datagramKey = datagramKey
    }
}

/// A peer's message on its way through the store.
package struct IngestRequest: Sendable {
    /// The message with its signature checks, which are reused if it has to be retried.
    package var received: ReceivedCommits
    /// The encoded size, which is returned to the peer as flow-control credit.
    package let byteCount: Int

    package var message: CommitsMessage { received.message }
}

package enum SyncStepResult: Sendable {
    case outcome(SyncSession.Outcome)
    case refused(SyncViolation)
    /// The index could not be read, so the round ends.
    case failed
}

/// An action that the engine asks its host to perform. The host performs effects in order.
package enum Effect: Sendable {
    case send(LinkID, LinkMessage)
    /// The link closes after the messages that are queued on it.
    case close(LinkID, reason: CloseReason)
    /// The dial makes no link if it reaches one of the avoided servers.
    case dial(Address, avoiding: Set<NodeID>)
    /// The host begins a handshake on a tunnel. It later posts `linkUp`, or closes the tunnel.
    case openTunnel(TunnelEnd)
    case tunnel(TunnelID, TunnelEvent)
    case datagram(address: Address, [UInt8])
    /// The beacon goes out on every interface.
    case beacon(counter: UInt64)

    /// The store verifies and applies a peer's commits. The response is `ingested`.
    case ingest(LinkID, IngestRequest)
    /// The store gives a peer rights to a bounded counter. The response is `rightsTransferred`.
    case transferRights(LinkID, RightsRequest)
    /// The store's directory of the holders of rights has to change before the next effect.
    case rightsChanged(RightsDirectory.Update)
    /// The store saves a promise never to apply a request. The response is `fenceDecided`.
    case storeFence(LinkID, UInt64, RequestFence)
    case store(StoreRequest)
    /// Timestamps have to be this far behind the system clock.
    case correctClock(by: Duration)

    /// The host verifies and saves a change of the mesh secret, and restarts.
    case saveMeshSecret([UInt8])
    /// The host verifies and saves this node's approved certificate, and restarts.
    case saveApproval([UInt8])
    /// A peer holds this node's storage key in escrow. The host saves the peer's address, so that
    /// this node can request the key there at startup.
    case saveKeyHolder(Address?)
    /// The host saves the seeds, and the receipt for the fleet changes that were applied.
    case saveFleetReceipt(FleetReceipt, SeedSelection)

    /// The write with this ID can stop waiting for counter rights. It should be retried if a holder
    /// is given; nil means that no rights were obtained.
    case rightsSearchEnded(UInt64, from: CounterRights.Holder?)
    /// The host posts `writeTimerFired` after this delay.
    case setWriteTimer(Duration)
    /// The write with this ID has its acknowledgements, or its timeout has passed.
    case acknowledged(UInt64, AckTracker.Status)
    /// Responds to the `Input.fence` with this ID. It is complete if every neighbour has stored it.
    case fenceRoundEnded(UInt64, isComplete: Bool)
    /// This server has finished passing its counter rights on. This repeats until the host stops
    /// the engine.
    case readyToStop
    /// Gives away or accepts all of one server's counter rights. This repeats until it is done.
    case changeCustody([CustodyChange])
    case handedOver(HandOver)
    case log(Notice, LinkID?)
}

/// Whether a node may leave the mesh.
package enum HandOver: Sendable, Equatable {
    /// A peer was proven to hold everything that this node holds.
    case to(NodeID)
    /// No peer holds everything, but the operator has forced the departure.
    case toNobody
    /// No peer holds everything, so leaving would lose records.
    case refused
}

/// Something an operator should see in the log.
package enum Notice: Sendable, CustomStringConvertible {
    case linkEnded(with: Certificate, CloseReason)
    /// An author has signed two commits with the same sequence number.
    case fork
    case repaired(with: Certificate, SyncReport)
    case forgery(from: Certificate, CloseReason.Forgery, cause: String)
    /// A member has changed state. The name is nil if its certificate is unknown.
    case member(NodeID, name: String?, Member.State)
    /// This server was revoked, for a reason that the operator gave.
    case revoked(String)
    case ticketUsedTwice(TicketReuse)
    case waitsForApproval(Certificate)
    /// An escrowed storage key was returned to its owner.
    case keyReleased(Certificate)
    /// This server uses its own link to the centre, because data stalled at the gateway.
    case gatewayBypassed(name: String, reason: String)
    /// A bypassed server has proven itself, and may be the gateway again.
    case gatewayRestored(name: String)
    /// A metered link was lost while idle, so the next one is pinged more often.
    case keepAliveShortened(to: Duration)

    package var description: String {
        switch self {
        case .linkEnded(let peer, let reason):
            "The link to \(peer.ticket.fullName) closed: \(reason)"
        case .repaired(let peer, let report):
            "Anti-entropy with \(peer.ticket.fullName): \(report)"
        case .forgery(_, _, let cause): cause
        case .fork:
            "Detected a fork: a server signed two commits with the same sequence number, so a copy of it is or was running"
        case .member(let node, let name, let state):
            "\(name ?? "\(node.description.prefix(8))") \(state == .left ? "has" : "is") \(state.rawValue)"
        case .revoked(let reason): "This server was revoked: \(reason)"
        case .ticketUsedTwice(let reuse): reuse.description
        case .keepAliveShortened(let interval):
            "The link was lost while idle, perhaps to a NAT timeout; pinging every \(interval.components.seconds) s"
        case .keyReleased(let certificate):
            "Released the encryption key to the locked server \(certificate.ticket.fullName)"
        case .gatewayBypassed(let name, let reason): "Bypassing the gateway \(name): \(reason)"
        case .gatewayRestored(let name): "\(name) works again and is no longer bypassed"
        case .waitsForApproval(let certificate):
            "\(certificate.ticket.fullName) is waiting for approval (run: meshctl approve)"
        }
    }
}
