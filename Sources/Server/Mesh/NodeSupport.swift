// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshDiscovery
package import MeshEngine
internal import MeshLink
package import MeshMembership
internal import MeshStore
internal import MeshTransport
internal import NIOCore
internal import Synchronization

/// What the engine knew at one moment.
package struct NodeSnapshot: Sendable {
    /// When, on the node's clock.
    package var at = Instant(nanoseconds: 0)
    /// The linked peers.
    package var peers: [PeerStatus] = []
    /// Those of them that leave a ping unanswered.
    package var overdue: Set<NodeID> = []
    /// Every other node of the mesh that is known, linked or not.
    package var members: [NodeID: Member] = [:]
    /// What comparisons showed of every node that was linked since the start.
    package var exchanges: [NodeID: Exchange] = [:]
    /// What servers say of themselves.
    package var reports = ReportBook(now: Instant(nanoseconds: 0))
    /// How far peers agree that their clocks are before this host's; nil where it is well.
    package var clockError: Duration?
    /// Whether another process runs with this node's key.
    package var hasTwin = false
    /// Every address that was ever to be dialled.
    package var addresses: [DialPlan.Target] = []
    /// The node that keeps this site's links to other sites; nil before the start.
    package var gateway: NodeID?
    /// The node that has this one's name and place by a later ticket; nil for most.
    package var successor: NodeID?
    /// Nodes that joined with one ticket.
    package var doubles: [TicketDouble] = []
    /// Boxes that called here and wait to be approved.
    package var waiting: [WaitingBox] = []
    /// Servers that asked here for the key of their records, which an operator has to allow.
    package var locked: [LockedServer] = []
    /// How many servers said that they keep the key of this one's records, and whether one of the
    /// centre did; nil if those are not sealed.
    package var keepers: (count: Int, isWithCentre: Bool)?
    /// What was counted.
    package var counters: [String: UInt64] = [:]
    /// What discovery sent and heard.
    package var discovery = DiscoveryLog()
    /// Whether the centre is reachable.
    package var centre = CentreReach.unknown
    /// This site's records that the centre has not confirmed; nil if they cannot be known.
    package var unsent: [Scope: PendingRecords]?
    /// Records that other servers report and this one lacks.
    package var missing: [Scope: PendingRecords] = [:]
}

/// The other servers of a site.
package struct Neighbours: Sendable {
    /// Those that are linked with this one.
    package var linked: Set<NodeID> = []
    /// Those that answer it, or others.
    package var alive: Set<NodeID> = []
}

/// Messages of links that wait to be taken: one budget for all, and a limit for each link, so that
/// none can fill the memory, and neither can many together.
struct Backlog {
    /// Most messages of one link.
    static let messagesMax = 4096
    /// Most bytes of one link.
    static let bytesMax = 16 << 20
    /// Bytes of all links, beyond which one may have no more than `bytesLeast`: more than honest
    /// peers together have on their way.
    static let bytesOfAll = 192 << 20
    static let bytesLeast = 1 << 20

    private var links: [LinkID: (messages: Int, bytes: Int)] = [:]
    private var bytes = 0

    /// Notes a message that waits.
    ///
    /// - Returns: false where there is no room; then it does not wait, and its link ends.
    mutating func add(_ byteCount: Int, of id: LinkID) -> Bool {
        let link = links[id] ?? (0, 0)
        let isCrowded = bytes + byteCount > Self.bytesOfAll
        guard link.messages < Self.messagesMax,
            link.bytes + byteCount <= (isCrowded ? Self.bytesLeast : Self.bytesMax)
        else { return false }
        links[id] = (link.messages + 1, link.bytes + byteCount)
        bytes += byteCount
        return true
    }

    /// A message that waited was taken.
    mutating func take(_ byteCount: Int, of id: LinkID) {
        guard let link = links[id] else { return }
        bytes -= byteCount
        links[id] =
            link.messages > 1 ? (link.messages - 1, link.bytes - byteCount) : nil
    }
}

/// How many datagrams are looked at in a second: the rest are dropped before any arithmetic.
struct Budget {
    private let perSecond: Double
    private var tokens: Double
    private var last = ContinuousClock.now

    init(perSecond: Double) {
        self.perSecond = perSecond
        tokens = perSecond
    }

    mutating func take(at now: ContinuousClock.Instant) -> Bool {
        tokens = min(perSecond, tokens + (now - last).seconds * perSecond)
        last = now
        guard tokens >= 1 else { return false }
        tokens -= 1
        return true
    }
}

/// Runs a task on the thread that waits for the network: what a peer says comes to the engine, and
/// what the engine says goes out, without a change of threads.
///
/// Tasks of the API share the threads of the system's pool, and may take all of them; a heartbeat
/// that is answered late is taken for a server that is gone.
final class LoopExecutor: TaskExecutor {
    private let loop: any EventLoop

    init(_ loop: any EventLoop) { self.loop = loop }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}

/// The links that stand, by number.
final class LinkTable: Sendable {
    private let connections = Mutex<[LinkID: LinkConnection]>([:])

    var all: [LinkConnection] { connections.withLock { Array($0.values) } }

    subscript(id: LinkID) -> LinkConnection? { connections.withLock { $0[id] } }

    func add(_ connection: LinkConnection, as id: LinkID) {
        connections.withLock { $0[id] = connection }
    }

    /// - Returns: whether it was there.
    func remove(_ id: LinkID) -> Bool {
        connections.withLock { $0.removeValue(forKey: id) } != nil
    }
}

extension MeshConfiguration {
    /// Where beacons are sent and heard.
    var beacons: BeaconPort.Group {
        var settings = BeaconPort.Group()
        settings.v4 = beaconGroup
        settings.v6 = beaconGroup6
        settings.port = beaconPort
        settings.ttl = beaconTTL
        settings.interfaces = interfaces
        return settings
    }
}

extension DataDirectory.Identity {
    /// What both ends of a link prove to each other.
    var ofLinks: LinkIdentity {
        LinkIdentity(
            certificate: certificate, key: linkKey, root: root, secrets: secrets,
            version: meshVersion)
    }
}
