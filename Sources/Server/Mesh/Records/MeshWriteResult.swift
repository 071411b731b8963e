// SPDX-License-Identifier: Apache-2.0

public import MeshAPI
internal import MeshCore
package import MeshReplication
internal import MeshRules

/// The result of a write or batch that is stored on this node.
public struct MeshWriteResult: Sendable {
    /// In the order of the writes.
    let receipts: [Receipt]
    /// How many other servers have stored it.
    public let acknowledgement: Acknowledgement

    /// The new version of each key, in the order of the writes.
    public var versions: [String] { receipts.map(\.etag) }
    /// For each write, the counter's total as this node knows it; nil for other writes.
    public var counterValues: [Int64?] { receipts.map(\.value) }
    /// For each write, its receipt number; nil if it named no series.
    public var numbers: [ReceiptNumber?] { receipts.map { $0.number.map { ReceiptNumber($0) } } }
    /// Whether an earlier attempt with the same idempotency key had made any of the writes.
    public var isReplayed: Bool { receipts.contains(where: \.isReplayed) }

    /// Each write's position in its author's log; 0 if it changed nothing.
    package var sequences: [UInt64] { receipts.map { $0.dot?.sequence ?? 0 } }
    /// Whether records were stored without the name of their writer, for lack of room.
    package var lacksWriters: Bool { receipts.contains(where: \.lacksWriter) }
    /// Whether the first write's key was unknown to this node.
    package var isNewKey: Bool { receipts.first?.isNew ?? false }

    /// What this attempt did. The writes of an earlier attempt count as unchanged.
    package var counts: WriteCounts {
        var counts = WriteCounts()
        for receipt in receipts where receipt.dot != nil && !receipt.isReplayed {
            if receipt.isNew { counts.new += 1 } else { counts.changed += 1 }
        }
        counts.unchanged = receipts.count - counts.new - counts.changed
        return counts
    }
}

/// Which servers have stored a write.
public struct Acknowledgement: Sendable {
    /// Where a write must be stored.
    public enum Level: Hashable, Sendable {
        /// On this node.
        case local
        /// On this many servers of the site, counting this node: 1 to 16.
        case site(Int)
        /// On this node and a central server.
        case central
    }

    /// A server that has stored a write.
    public struct Server: Hashable, Sendable, CustomStringConvertible {
        /// Its site; nil if its certificate is unknown here.
        public let site: String?
        /// Its name, or its identity if its certificate is unknown here.
        public let name: String

        /// `SITE/NAME`.
        public var description: String { site.map { "\($0)/\(name)" } ?? name }
    }

    /// The level that was required; `local` for a write with `awaitsDelivery`.
    public let level: Level
    /// False if the wait ended first. The write remains stored, and replication continues.
    public let isReached: Bool
    /// The servers that are known to have stored the write, this node first.
    public let servers: [Server]
    /// What a poll has to present; nil if the level is reached.
    package let pending: PendingRequest?
    /// `Level` lacks `delivered`, because a new case would break its users' exhaustive switches.
    package let required: AckLevel

    init(level: AckLevel, isReached: Bool, servers: [Server], pending: PendingRequest?) {
        self.level = Level(level)
        self.isReached = isReached
        self.servers = servers
        self.pending = pending
        required = level
    }
}

extension Acknowledgement.Level {
    package init(_ level: AckLevel) {
        switch level {
        case .local, .delivered: self = .local
        case .site(let count): self = .site(count)
        case .central: self = .central
        }
    }

    package var wire: AckLevel {
        switch self {
        case .local: .local
        case .site(let count): .site(count)
        case .central: .central
        }
    }
}
