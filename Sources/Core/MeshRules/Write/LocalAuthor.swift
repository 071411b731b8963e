// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// Tracks the identity (`Author`) and the timestamps with which this node writes.
///
/// An author is a node in one *writer generation*. A new generation starts new logs, so sequence
/// numbers are never reused. A generation normally *inherits* the node's earlier logs, which means
/// that new writes supersede the versions in the earlier logs. If unsigned commits may exist,
/// change the generation through `LogWriter`, which signs the commits first.
struct LocalAuthor {
    /// The node in the generation in which the transaction began.
    let initial: Author
    private(set) var current: Author
    /// The last timestamp that was issued.
    private(set) var stamp: HybridTime
    /// The change feed's new ID, if this transaction has begun an epoch.
    private(set) var newEpoch: [UInt8]?
    /// Whether the generation exists to rewrite records that a fork discarded. It inherits nothing.
    private(set) var isInRescueGeneration: Bool = false

    private let spareGeneration: WriterGeneration
    private let spareEpoch: [UInt8]
    private let wallMilliseconds: UInt64

    init(_ node: NodeID, input: RuleInput) {
        initial = Author(node: node, generation: input.generation)
        current = initial
        stamp = input.lastTimestamp
        spareGeneration = input.spareGeneration
        spareEpoch = input.spareEpoch
        wallMilliseconds = input.wallMilliseconds
    }

    var isInInitialGeneration: Bool { current.generation == initial.generation }

    var upcomingStamp: HybridTime { stamp.next(wall: wallMilliseconds) }

    mutating func nextStamp() -> HybridTime {
        stamp = upcomingStamp
        return stamp
    }

    /// The timestamp for a client's write. It follows any erasure of the key, even on a slow clock.
    mutating func nextStamp(for key: RecordKey, after erasures: ErasureSet?) -> HybridTime {
        let next: HybridTime = nextStamp()
        return max(next, erasures?.firstSurvivingStamp(of: key) ?? next)
    }

    /// The dot after the last signed commit of the current generation in a scope.
    func dotAfterHead(of scope: Scope, in work: Workspace) -> Dot {
        let head: LogHead = work.head(LogName(scope: scope, author: current))
        return Dot(author: current, sequence: head.frontier + 1)
    }

    /// Begins a new generation, unless this transaction has begun one already.
    ///
    /// This is needed when a clone has written as the same author, or this machine was restored
    /// from a snapshot. Feed consumers may then have seen changes that this database lacks, at
    /// positions that are now reused. So cursors are invalidated too, unless `keepingEpoch` is set.
    mutating func ensureNewGeneration(keepingEpoch: Bool = false, in work: inout Workspace) {
        guard isInInitialGeneration else { return }
        advanceGeneration(in: &work)
        if !keepingEpoch { beginEpoch(in: &work) }
    }

    /// Begins a generation that inherits nothing, even if this transaction has begun others.
    mutating func beginRescueGeneration(in work: inout Workspace) {
        advanceGeneration(in: &work)
        isInRescueGeneration = true
        beginEpoch(in: &work)
    }

    /// Invalidates all feed cursors, or with `keepingEarlier` only those beyond the feed's end.
    mutating func beginEpoch(keepingEarlier: Bool = false, in work: inout Workspace) {
        work.change(.beginFeedEpoch(spareEpoch, keepsEarlier: keepingEarlier))
        newEpoch = spareEpoch
    }

    private mutating func advanceGeneration(in work: inout Workspace) {
        let generation: WriterGeneration =
            isInInitialGeneration ? spareGeneration : Self.derive(from: current.generation)
        current = Author(node: current.node, generation: generation)
        work.change(.beginGeneration(generation))
    }

    /// The input has only one random generation number. Further ones are hashed from it.
    private static func derive(from generation: WriterGeneration) -> WriterGeneration {
        var writer = WireWriter()
        writer.u64(generation.value)
        let bytes: [UInt8] = Blake2b.hash(writer.bytes).array
        return WriterGeneration(random: bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) })
    }
}
