// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshDiscovery
package import MeshLink
package import MeshMembership
package import MeshReplication
package import MeshTrust

/// A link's number on this node, never used twice by one process.
package struct LinkID: Hashable, Comparable, Sendable {
    /// Counts up.
    package let number: UInt64

    /// Names a link.
    package init(_ number: UInt64) { self.number = number }

    /// Earlier is less.
    package static func < (lhs: LinkID, rhs: LinkID) -> Bool { lhs.number < rhs.number }
}

/// What happens to a node.
package enum Input: Sendable {
    /// A link stands; the peer has proven who it is.
    case linkUp(LinkID, LinkMachine.Peer, LinkOrigin)
    /// A link is gone.
    case linkDown(LinkID, reason: CloseReason)
    /// A peer said something.
    case message(LinkID, [UInt8])
    /// Part of a message arrived, or the peer acknowledged part of one.
    case progress(LinkID)
    /// This node's own commits are durable.
    case committed([CommitsMessage])
    /// What a peer sent has been judged.
    case ingested(LinkID, IngestTicket, IngestOutcome)
    /// A comparison was taken one turn further.
    case compared(LinkID, SyncSession, ComparisonResult)
    /// Part of a stream was read.
    case chunk(LinkID, [CommitsMessage], rest: StreamRequest?)
    /// A certificate was verified and kept, or refused.
    case certificate(LinkID, Certificate?)
    /// Nodes were revoked: known before the start, or since.
    case revoked([Revocation])
    /// The signed changes of groups and seeds: at the start, and whenever there are more.
    case fleet(FleetState)
    /// A revocation that a peer showed was judged.
    case heeded(LinkID, isGood: Bool)
    /// Nodes that were known before the start.
    case known([KnownNode])
    /// Nodes for which commits that lost their place are kept: known before the start.
    case keepsLosers(of: [NodeID])
    /// A datagram came, from an address without its port.
    case datagram([UInt8], from: String)
    /// The certificates of a node that a peer wants were looked up, the newest last.
    case shown(LinkID, [[UInt8]])
    /// An authentic beacon of another node was heard.
    case heard(NodeID, Incarnation, address: Address)
    /// A dial came to nothing.
    case dialFailed(address: Address, DialFailure)
    /// A write of an app is durable here, and is to be acknowledged once others hold it too.
    case acknowledge(Acknowledgements.Want)
    /// A write of an app waits for rights to take from a counter.
    case seekRights(RightsSearch.Want)
    /// A peer was given such rights, or there were none to give.
    case transferred(LinkID)
    /// The patience of an app, or with a server that was asked for rights, has ended.
    case patienceEnded
    /// Where a log ends here was looked up, for a peer or (nil) for this node itself; nil where
    /// nothing can be said.
    case measured(LinkID?, LogName, HeldRun?)
    /// A beacon was heard that another process sent under this node's key.
    case heardTwin
    /// How this host is; said whenever it was looked at.
    case host(HostState)
    /// The TLS certificate of the API expires at this time, in seconds since 1970.
    case certificateExpiry(UInt64)
    /// How much is known here, and what is wrong with it.
    case looked(Holdings)
    /// The bytes that have arrived of each release that may be downloaded now, by manifest.
    case downloading([Digest: UInt64])
    /// How much of this site's logs the centre had confirmed before this process started.
    case recalledDelivery([StoredDelivery])
    /// An operator asks for a comparison with everyone.
    case syncNow
    /// An interface or an address of this host has come.
    case networkChanged
    /// Where an address that a peer tells may be, for this node to dial it.
    case mayDial([IPNetwork])
    /// An operator wants to take this node out of the mesh. From before this until it is answered
    /// no app writes here. `scopes` is all of which something is held.
    case handOver(scopes: [Scope], isForced: Bool)
    /// A central server of a partitioned mesh is about to leave, and serves no site until `stay`.
    case drain
    /// It may go, but cannot, and stays.
    case stay
    /// This node is out of the mesh: all are told.
    case leave
    /// The records of this node are sealed under a key, which others are to keep.
    case sealed(under: StorageSeal)
    /// A peer's key is on disk, by its name; nil where it could not be written.
    case keptKey(LinkID, Digest?)
    /// A peer's key was looked up; nil if none of that name is kept for it.
    case foundKey(LinkID, Bytes32?)
    /// An operator has a locked server's key handed out, to that host.
    case unlock(NodeID, host: String)
    /// Time went by; the host's own clock shows so many milliseconds since 1970.
    case tick(wall: UInt64)
}

/// What is kept of a node over a restart.
package struct KnownNode: Sendable {
    /// Its certificate.
    package let certificate: Certificate
    /// Where it was last met; nil if never, or if it dialled.
    package let address: Address?
    /// The words with which it left; nil if it has not.
    package let farewell: [UInt8]?
    /// What it said last of itself, and how long ago; nil if that is not kept.
    package let report: (bytes: [UInt8], age: Duration)?
    /// Certificates by earlier tickets.
    package let earlier: [Certificate]

    /// Describes a node.
    package init(
        _ certificate: Certificate, address: Address? = nil, farewell: [UInt8]? = nil,
        report: (bytes: [UInt8], age: Duration)? = nil, earlier: [Certificate] = []
    ) {
        self.report = report
        self.earlier = earlier
        self.certificate = certificate
        self.address = address
        self.farewell = farewell
    }
}

/// How a link came about.
package struct LinkOrigin: Sendable {
    /// The other end, `host:port`.
    package let remote: String
    /// The address that was dialled; nil if the peer dialled.
    package let dialled: Address?
    /// Whether the peer is on a local segment.
    package let isLocal: Bool
    /// Whether that segment is one on which servers find each other: no tunnel, no loopback.
    package let isHere: Bool
    /// The interface of that segment; nil if the peer is on none.
    package let interface: String?
    /// The other end without its port, as it can be dialled; nil if it can't.
    package let host: String?
    /// A fresh random key, under which this node will receive the peer's datagrams.
    package let datagramKey: Bytes32
    /// An estimate of the round trip, used until a ping has measured it.
    package let roundTrip: Duration
    /// Whether this server pays for traffic to other sites.
    package let isMetered: Bool

    /// Describes a link.
    package init(
        remote: String, dialled: Address?, isLocal: Bool, isHere: Bool = false,
        interface: String? = nil, host: String?, datagramKey: Bytes32, roundTrip: Duration = .zero,
        isMetered: Bool = false
    ) {
        self.isMetered = isMetered
        self.roundTrip = roundTrip
        self.isHere = isHere
        self.remote = remote
        self.dialled = dialled
        self.isLocal = isLocal
        self.interface = interface
        self.host = host
        self.datagramKey = datagramKey
    }
}

/// A peer's message on its way through the store.
package struct IngestTicket: Sendable {
    /// What was sent.
    package let message: CommitsMessage
    /// Its bytes as they came, to give back as credit.
    package let byteCount: Int
    let sender: ReceivedCommits.Sender

    /// What the store is given.
    package var received: ReceivedCommits { ReceivedCommits(message, from: sender) }
}

/// How a turn of a comparison ended.
package enum ComparisonResult: Sendable {
    /// As the protocol says.
    case outcome(SyncSession.Outcome)
    /// The peer broke the protocol.
    case refused(SyncRefusal)
    /// The index could not be read; nothing follows.
    case failed
}

/// What a node does: performed by the shell, in order.
package enum Effect: Sendable {
    case send(LinkID, LinkMessage)
    /// The link closes after the messages that are queued on it.
    case close(LinkID, reason: CloseReason)
    case dial(Address)
    case datagram(address: Address, [UInt8])
    /// The beacon goes out on every interface.
    case beacon(counter: UInt64)

    /// The store verifies and applies a peer's commits. The response is `ingested`.
    case ingest(LinkID, IngestTicket)
    /// The store gives a peer rights to a bounded counter. The response is `transferred`.
    case transfer(LinkID, RightsWish)
    case store(StoreRequest)
    /// Timestamps have to be this far behind the system clock.
    case correctClock(by: Duration)

    /// The host verifies and saves a change of the mesh secret, and restarts.
    case adopt([UInt8])
    /// The host verifies and saves this node's approved certificate, and restarts.
    case enrol([UInt8])
    /// A peer holds this node's storage key in escrow. The address is where a start can ask for it.
    case keeper(Address?)
    /// The host saves the seeds, and the receipt for the fleet changes that were applied.
    case fleetApplied(FleetReceipt, SeedSelection)

    /// A write that waits for counter rights may be retried, unless no holder is left to ask.
    case rightsSought(UInt64, from: CounterRights.Holder?)
    /// A write has its acknowledgements, or its timeout has passed.
    case acknowledged(UInt64, Acknowledgements.Reached)
    /// The response to `handOver`.
    case handedOver(HandOver)
    /// A line for the operator's log.
    case note(Notice, LinkID?)
}

/// Whether a node may leave the mesh.
package enum HandOver: Sendable, Equatable {
    /// A peer was proven to hold everything that this node holds.
    case to(NodeID)
    /// No peer was, and the operator wants it to leave even so.
    case toNobody
    /// No peer was: what is only here would be lost.
    case refused
}

/// Something an operator should see in the log.
package enum Notice: Sendable, CustomStringConvertible {
    /// A link with a peer has ended, for a reason that its transport tells.
    case linkEnded(with: Certificate, CloseReason)
    /// An author wrote two things in one place of its log.
    case fork
    /// A member is in another state; without a name where its certificate is not known.
    case member(NodeID, name: String?, Member.State)
    /// This server was revoked, for a reason that the operator gave.
    case revoked(String)
    /// Two nodes have joined with one ticket.
    case ticketUsedTwice(TicketDouble)
    /// A box has called that waits to be approved.
    case waitsForApproval(Certificate)
    /// A locked server has got its key.
    case keyHanded(Certificate)
    /// This server uses its own link to the centre, because data stalled at the gateway.
    case gatewayBypassed(name: String, reason: String)
    /// A bypassed server has proven itself, and may be the gateway again.
    case gatewayRestored(name: String)
    /// A metered link was lost while idle, so the next one is pinged more often.
    case keepAliveShortened(to: Duration)

    /// For a person.
    package var description: String {
        switch self {
        case .linkEnded(let peer, let reason):
            "The link to \(peer.ticket.site)/\(peer.ticket.node) closed: \(reason)"
        case .fork:
            "Detected a fork: a server signed two commits with the same sequence number, so a copy of it is or was running"
        case .member(let node, let name, let state):
            "\(name ?? "\(node.description.prefix(8))") is \(state.rawValue)"
        case .revoked(let reason): "This server was revoked: \(reason)"
        case .ticketUsedTwice(let double): double.description
        case .keepAliveShortened(let interval):
            "The link was lost while idle, perhaps to a NAT timeout; pinging every \(interval.components.seconds) s"
        case .keyHanded(let card):
            "Released the encryption key to the locked server \(card.ticket.site)/\(card.ticket.node)"
        case .gatewayBypassed(let name, let reason): "Bypassing the gateway \(name): \(reason)"
        case .gatewayRestored(let name): "\(name) works again and is no longer bypassed"
        case .waitsForApproval(let card):
            "\(card.ticket.site)/\(card.ticket.node) is waiting for approval (run: meshctl approve)"
        }
    }
}
