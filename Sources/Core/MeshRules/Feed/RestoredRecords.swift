// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// The latest records of a scope that became live behind their log's frontier at this server.
///
/// A feed consumer's frontier may have passed such a record while it was not live. Entries of an
/// append-only log are not listed, because a consumer must not receive those twice.
package struct RestoredRecords: Sendable {
    package struct Entry: Hashable, Sendable {
        package let dot: Dot
        let wallMilliseconds: UInt64
    }

    package static let countMax: Int = 256
    /// How long other servers are assumed to take to restore a record that is no longer listed.
    private static let spreadTime: Duration = .seconds(3600)

    /// The oldest first.
    package private(set) var entries: [Entry] = []
    /// When the latest of the evicted records was restored; 0 if none was evicted.
    private var evictedMilliseconds: UInt64 = 0

    /// The name of the metadata that holds a scope's list.
    package static func name(of scope: Scope) -> String { "restored \(scope)" }

    /// An unreadable rest counts as evicted when the last readable record was restored.
    package init(decoding bytes: [UInt8]?) {
        var reader = WireReader(bytes ?? [])
        do {
            if reader.left > 0 { evictedMilliseconds = try reader.u64() }
            while reader.left > 0 {
                let dot = Dot(author: try reader.author(), sequence: try reader.sequence())
                entries.append(Entry(dot: dot, wallMilliseconds: try reader.u64()))
            }
        } catch {
            evictedMilliseconds = entries.last?.wallMilliseconds ?? evictedMilliseconds
        }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u64(evictedMilliseconds)
        for entry in entries {
            writer.author(entry.dot.author)
            writer.u64(entry.dot.sequence)
            writer.u64(entry.wallMilliseconds)
        }
        return writer.bytes
    }

    package mutating func add(_ dots: Set<Dot>, at wallMilliseconds: UInt64) {
        entries.removeAll { dots.contains($0.dot) }
        entries += dots.sorted().map { Entry(dot: $0, wallMilliseconds: wallMilliseconds) }
        for evicted in entries.dropLast(Self.countMax) {
            evictedMilliseconds = max(evictedMilliseconds, evicted.wallMilliseconds)
        }
        entries = Array(entries.suffix(Self.countMax))
    }

    /// Whether a consumer with another server's cursor may lack a record that is no longer listed.
    package func isIncomplete(for cursor: FeedPosition) -> Bool {
        cursor.earlier(by: Self.spreadTime) < FeedPosition(at: evictedMilliseconds)
    }
}

extension Workspace {
    /// Notes that a record has become live behind its log's frontier.
    mutating func markRestored(_ version: RecordVersion, in scope: Scope) {
        if version.merge != .log { restoredDots[scope, default: []].insert(version.dot) }
    }

    /// Notes a live record that a server with the same frontiers may have yet to restore.
    mutating func markIfOrderMatters(
        _ winner: RecordVersion, superseding loser: RecordVersion, in scope: Scope
    ) {
        let isTransitive: Bool = winner.mergeInput.coversContext(
            of: loser.mergeInput, generations: generations(in: scope))
        if !isTransitive { markRestored(winner, in: scope) }
    }

    /// What `saveRestored` reads; nil if there is nothing to save.
    var readsForRestored: ReadSet? {
        if restoredDots.isEmpty { return nil }
        var reads = ReadSet()
        reads.metadata = Set(restoredDots.keys.map(RestoredRecords.name(of:)))
        return reads
    }

    mutating func saveRestored(at wallMilliseconds: UInt64) {
        for (scope, dots) in restoredDots.sorted(by: { $0.key < $1.key }) {
            let name: String = RestoredRecords.name(of: scope)
            var list = RestoredRecords(decoding: metadata(name))
            list.add(dots, at: wallMilliseconds)
            setMetadata(name, to: list.encoded)
        }
        restoredDots = [:]
    }
}
