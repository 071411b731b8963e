// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// Classifies superseded records, which are retained so that a revocation or a fork can be undone.
///
/// Each class has its own capacity, so that none can evict the records of another.
package enum UndoClass: UInt8, CaseIterable, Sendable {
    /// Superseded by another node.
    case others = 0
    /// Superseded by the node that wrote it.
    case own = 1
    /// In a system namespace, whoever superseded it.
    case mesh = 2

    package var capacity: UndoUsage {
        switch self {
        case .others: UndoUsage(rows: 80_000, bytes: 48 << 20)
        case .own: UndoUsage(rows: 20_000, bytes: 16 << 20)
        case .mesh: UndoUsage(rows: 512, bytes: 4 << 20)
        }
    }

    /// The capacity under `RuleContext.undoDivisor`, which spares the system namespaces.
    func capacity(dividedBy divisor: Int) -> UndoUsage {
        guard self != .mesh else { return capacity }
        return UndoUsage(rows: capacity.rows / divisor, bytes: capacity.bytes / divisor)
    }
}

/// The superseded records of one class that have the same author and the same superseding node.
///
/// When a class is full, the largest buckets are trimmed first. Suppose that compromised servers A
/// and B keep overwriting each other. They evict their own history, and smaller buckets are
/// unaffected. Buckets are keyed by node rather than by log, because a node can start any number of
/// logs.
package struct UndoBucket: Hashable, Sendable {
    package let undoClass: UndoClass
    /// A 60-bit hash of the two nodes, which is too long for an attacker to craft a collision.
    private let pairHash: UInt64

    /// File chunks get buckets of their own, because one file would otherwise evict all history.
    init(_ scope: Scope, of old: RecordVersion, by new: Dot) {
        var finder = Finder()
        self = finder.bucket(scope, of: old, by: new)
    }

    /// Finds a record's bucket, and hashes only once for consecutive records of the same bucket.
    struct Finder {
        private var last: (inputs: (UndoClass, NodeID, NodeID, Bool), bucket: UndoBucket)?

        init() {}

        mutating func bucket(_ scope: Scope, of old: RecordVersion, by new: Dot) -> UndoBucket {
            let (author, by) = (old.dot.author.node, new.author.node)
            let undoClass: UndoClass = scope.isBuiltIn ? .mesh : author == by ? .own : .others
            let isFilePart: Bool = FilePart.isPart(old.record.key)
            if let last, last.inputs == (undoClass, author, by, isFilePart) { return last.bucket }
            let bucket = UndoBucket(undoClass, author: author, by: by, isFilePart: isFilePart)
            last = ((undoClass, author, by, isFilePart), bucket)
            return bucket
        }
    }

    /// The bucket of the application records that a node has superseded itself.
    init(ownOf node: NodeID) { self.init(.own, author: node, by: node) }

    private init(_ undoClass: UndoClass, author: NodeID, by: NodeID, isFilePart: Bool = false) {
        self.undoClass = undoClass
        let hash = Blake2b.hash(author.array + by.array + (isFilePart ? [1] : [])).array
        pairHash = hash.prefix(8).reduce(0) { $0 << 8 | UInt64($1) } & Self.pairMask
    }

    /// The stored form, with the class in the bits above `pairHash`.
    package var number: Int64 { Int64(UInt64(undoClass.rawValue) << Self.pairBits | pairHash) }

    /// Decodes the stored form. A corrupt class is read as `own`.
    package init(number: Int64) {
        let bits = UInt64(bitPattern: number)
        undoClass = UndoClass(rawValue: UInt8(truncatingIfNeeded: bits >> Self.pairBits)) ?? .own
        pairHash = bits & Self.pairMask
    }

    private static let pairBits: UInt64 = 60
    private static let pairMask: UInt64 = (1 << pairBits) - 1
}

/// A stored record together with its scope, usually a superseded one that may be restored.
package struct ScopedVersion: Sendable {
    package let scope: Scope
    package let version: RecordVersion

    package init(scope: Scope, version: RecordVersion) {
        self.scope = scope
        self.version = version
    }

    var log: LogName { LogName(scope: scope, author: version.dot.author) }
}

/// The attributes of a superseded record that trimming needs.
package struct SupersededRow: Sendable {
    package let log: LogName
    package let sequence: UInt64
    package let id: Digest
    package let bucket: UndoBucket
    package let byteCount: Int
    package let stamp: HybridTime

    package init(
        log: LogName, sequence: UInt64, id: Digest, bucket: UndoBucket, byteCount: Int,
        stamp: HybridTime
    ) {
        self.stamp = stamp
        self.log = log
        self.sequence = sequence
        self.id = id
        self.bucket = bucket
        self.byteCount = byteCount
    }
}

/// The space that the superseded records of a class or bucket occupy.
package struct UndoUsage: Hashable, Sendable {
    package var rows: Int
    package var bytes: Int

    package init(rows: Int = 0, bytes: Int = 0) {
        self.rows = rows
        self.bytes = bytes
    }
}
