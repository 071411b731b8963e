// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshOracle
internal import MeshStore
internal import MeshTrust

/// The machines of a run, and which of them are still members of the mesh.
final class Fleet {
    /// Every machine that has existed, by its index.
    private(set) var nodes: [SimulatedNode] = []
    /// Every revocation that an operator has signed, whether or not a server has it.
    private(set) var revocations: [Revocation] = []
    /// The servers that were excluded by a rotation of the enrolment key.
    private var excluded: Set<NodeID> = []
    /// The limits of the machines that are added from now on.
    var limits: SizeLimits = SizeLimits()
    private let scheduler: Scheduler

    init(scheduler: Scheduler) { self.scheduler = scheduler }

    /// The first central server, which is the other servers' seed and is never removed.
    var centre: SimulatedNode { nodes[0] }

    /// The nodes that must converge.
    var members: [SimulatedNode] { nodes.filter { !isRevoked($0) && !$0.isClone && !$0.isRetired } }

    /// Adds a machine without starting it.
    func add(_ name: String, _ identity: DataDirectory.Identity, wall: Int64) -> SimulatedNode {
        let node = SimulatedNode(
            index: nodes.count, name: name, identity: identity,
            clock: scheduler.makeWallClock(at: wall))
        node.limits = limits
        nodes.append(node)
        return node
    }

    /// Adds a machine with the identity of another, and an empty disk.
    func addClone(of node: SimulatedNode) -> SimulatedNode {
        let name: String = node.name + String(repeating: "+", count: disks(of: node).count)
        let clone = add(name, node.identity, wall: Int64(clamping: node.clock.wall))
        clone.isClone = true
        return clone
    }

    func record(_ revocation: Revocation) { revocations.append(revocation) }

    func exclude(_ node: SimulatedNode) { excluded.insert(node.id) }

    func isRevoked(_ node: SimulatedNode) -> Bool {
        excluded.contains(node.id) || revocations.contains { $0.node == node.id }
    }

    /// Whether a revocation or an exclusion has voided this position of a log.
    func isCutOff(_ sequence: UInt64, of log: LogName) -> Bool {
        if excluded.contains(log.author.node) { return true }
        let name = Revocation.Log(scope: log.scope, generation: log.author.generation)
        return revocations.contains { revocation in
            guard revocation.node == log.author.node, revocation.span.contains(name) else {
                return false
            }
            let through: UInt64 = revocation.cutoffs.first(where: { $0.log == name })?.through ?? 0
            return sequence > through
        }
    }

    func node(named name: String) -> SimulatedNode? { nodes.first { $0.name == name } }

    /// Another server of the same site that can take a request.
    func neighbour(of node: SimulatedNode) -> SimulatedNode? {
        nodes.first {
            $0 !== node && $0.site == node.site && $0.isUp && !$0.isPaused && !$0.isRetired
        }
    }

    /// The disks of a node and of all its clones, retired ones included.
    func disks(of node: SimulatedNode) -> Set<Oracle.DiskID> {
        Set(nodes.filter { $0.id == node.id }.map(\.index))
    }

    func disks(at site: String) -> Set<Oracle.DiskID> {
        Set(nodes.filter { $0.site == site }.map(\.index))
    }

    /// Hashes all files, to compare two runs.
    ///
    /// A WAL contributes only its length: SQLite salts it from a generator that all threads share.
    func hashDisks() -> String {
        var writer = WireWriter()
        for node in nodes {
            for (name, bytes) in node.disk.contents.sorted(by: { $0.key < $1.key }) {
                writer.count(bytes.count)
                if !name.hasSuffix("-wal") { writer.append(Blake2b.hash(bytes)) }
            }
        }
        return Hex.encode(Blake2b.hash(writer.bytes).array.prefix(8))
    }
}
