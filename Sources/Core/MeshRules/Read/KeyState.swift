// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// One version of a key, as readers see it.
///
/// This and `KeyState` are immutable classes, because each copy of a struct retains all its arrays.
package final class StoredVersion: Sendable {
    package let dot: Dot
    package let record: MeshReplication.Record
    /// The position in this node's change feed.
    package let position: FeedPosition
    /// The merge kind of the policy under which it was written.
    package let merge: MergeKind

    init(dot: Dot, record: MeshReplication.Record, position: FeedPosition, merge: MergeKind) {
        self.dot = dot
        self.record = record
        self.position = position
        self.merge = merge
    }

    /// The display order of a key's versions.
    func precedes(_ other: StoredVersion) -> Bool {
        if merge != other.merge { return merge.rank < other.merge.rank }
        return merge == .log
            ? position < other.position
            : (record.stamp, dot) > (other.record.stamp, other.dot)
    }

    package convenience init(_ version: RecordVersion, at position: FeedPosition) {
        self.init(
            dot: version.dot, record: version.record, position: position, merge: version.merge)
    }

    fileprivate func withContent(
        _ kind: MeshReplication.Record.Kind, _ type: String, body: [UInt8],
        position: FeedPosition, writer: WriterName? = nil
    ) -> StoredVersion {
        StoredVersion(
            dot: dot,
            record: MeshReplication.Record(
                kind: kind, stamp: record.stamp, key: record.key, context: .empty,
                contentType: type, body: body,
                extensions: writer.map { Extensions([$0.field]) } ?? Extensions.none),
            position: position, merge: merge)
    }
}

extension MergeKind {
    /// Orders the versions of a key if its namespace has had policies with different merge kinds.
    fileprivate var rank: Int {
        switch self {
        case .log: 0
        case .register: 1
        case .counter: 2
        case .fields: 3
        }
    }
}

/// The live versions of a key, merged and ordered for readers. The first is the key's value.
package final class KeyState: Sendable {
    package let key: RecordKey
    /// The merged versions in display order, including tombstones.
    package let versions: [StoredVersion]
    /// The live versions as they are stored, before they are merged for display.
    package let stored: [StoredVersion]

    /// Merges and orders versions. A write that several servers applied appears once.
    ///
    /// - Register: the version with the latest timestamp comes first.
    /// - Log: entries are in order of arrival, because an attacker can game timestamps and hashes.
    /// - Counter: the writers' contributions (cells) are added up into one version.
    /// - Fields: the merged object comes first, followed by conflicting versions of single fields.
    package init(_ key: RecordKey, _ versions: [StoredVersion]) {
        (self.key, stored) = (key, versions)
        etag = EntityTag.of(versions.map(\.dot))
        origin = versions.first.flatMap { WriteOrigin($0.record.extensions) }.flatMap { origin in
            versions.allSatisfy { WriteOrigin($0.record.extensions) == origin } ? origin : nil
        }
        if versions.count == 1, [.register, .log].contains(versions[0].merge) {
            self.versions = versions
            return
        }
        // A concurrent write or deletion hides the tombstone that an expiry wrote.
        let distinct = Self.distinct(versions.withoutOverruledExpiries)
        var shown = distinct.filter { [.register, .log].contains($0.merge) }
        shown += Self.value(of: distinct.filter { $0.merge == .counter })
        shown += Self.object(of: distinct.filter { $0.merge == .fields })
        // Fields keep the order that `object(of:)` gave them.
        self.versions = shown.enumerated().sorted { lhs, rhs in
            let (left, right) = (lhs.element, rhs.element)
            if left.merge == right.merge, left.merge == .fields { return lhs.offset < rhs.offset }
            return left.precedes(right)
        }.map(\.element)
    }

    /// The sum of a counter's cells, under the dot of the latest cell.
    private static func value(of cells: [StoredVersion]) -> [StoredVersion] {
        guard let latest = cells.first(where: { cell in cells.allSatisfy { !$0.precedes(cell) } })
        else { return [] }
        let sum = CounterSum(
            cells.compactMap { version in
                CounterCell(version.record).map { (version.dot.author.node, $0) }
            })
        let body = Array("{\"value\":\(sum.value)}".utf8)
        return [
            latest.withContent(.put, "application/json", body: body, position: newest(of: cells))
        ]
    }

    /// The merged object under the dot of its latest field, followed by the fields' siblings.
    private static func object(of parts: [StoredVersion]) -> [StoredVersion] {
        let set = FieldSet(parts.map { ($0.record, $0.dot) })
        let winners = set.fields.values.map { parts[$0.winner] }
        guard let latest = winners.first(where: { one in winners.allSatisfy { !$0.precedes(one) } })
        else { return [] }
        // The empty field name stands for the whole key, whose concurrent creation is no conflict.
        let disputed = set.fields.filter { !$0.key.isEmpty }.values.flatMap(\.siblings)
        let siblings = disputed.map { parts[$0] }.sorted {
            $0.record.part == $1.record.part
                ? $0.precedes($1)
                : $0.record.part.lexicographicallyPrecedes($1.record.part)
        }
        let position = newest(of: parts)
        let lastPut: StoredVersion? = winners.filter { $0.record.kind == .put }
            .min { $0.precedes($1) }
        let object =
            set.holdsValue
            ? latest.withContent(
                .put, "application/json", body: set.object, position: position,
                writer: lastPut.flatMap { WriterName($0.record.extensions) })
            : latest.withContent(.delete, "", body: [], position: position)
        return [object] + siblings
    }

    private static func newest(of versions: [StoredVersion]) -> FeedPosition {
        versions.map(\.position).max() ?? .beginning
    }

    /// Removes duplicates. A retried write has one record (an *attempt*) from each server that
    /// applied it. The earliest is kept, so that a delayed attempt cannot hide a later value.
    ///
    /// The attempts of a key-only request may differ. That of the lowest author is kept, as it is
    /// in a counter, so that all servers show the same attempt for every write of a batch.
    static func distinct(_ versions: [StoredVersion]) -> [StoredVersion] {
        var first: [IdempotentWrite: StoredVersion] = [:]
        let writes = versions.map { IdempotentWrite($0.record, $0.merge) }
        for (write, version) in zip(writes, versions) {
            guard let write else { continue }
            // Skip a later attempt. `precedes` means "is older" in a log, and "is newer" elsewhere.
            let isOldestFirst: Bool = version.merge == .log
            if let kept = first[write] {
                let isHidden: Bool =
                    version.record.isKeyOnly
                    ? kept.dot < version.dot : version.precedes(kept) != isOldestFirst
                if isHidden { continue }
            }
            first[write] = version
        }
        if first.isEmpty { return versions }
        return zip(writes, versions).filter { write, version in
            write.map { first[$0]?.dot == version.dot } ?? true
        }.map(\.1)
    }

    /// The displayed version that represents a stored one: itself, another attempt of the same
    /// write, the counter's sum, or the object that contains the field.
    package func shown(for version: StoredVersion) -> StoredVersion {
        if version.merge == .counter || version.merge == .fields {
            return versions.first { $0.merge == version.merge } ?? version
        }
        guard let write = IdempotentWrite(version.record, version.merge) else { return version }
        return versions.first { IdempotentWrite($0.record, $0.merge) == write } ?? version
    }

    /// The serial numbers of a log entry, sorted. An entry has several numbers if a client's retry
    /// caused several servers to write it.
    package func numbers(of entry: StoredVersion) -> [SerialNumber] {
        guard entry.merge == .log, let number = SerialNumber(entry.record.extensions) else {
            return []
        }
        guard stored.count > 1, let write = IdempotentWrite(entry.record, .log) else {
            return [number]
        }
        let attempts: [StoredVersion] = stored.filter {
            IdempotentWrite($0.record, $0.merge) == write
        }
        let numbers = Set(attempts.compactMap { SerialNumber($0.record.extensions) })
        return numbers.sorted { ($0.series, $0.number) < ($1.series, $1.number) }
    }

    /// What the feed reports when a version becomes live. For a log, that is the entry. Otherwise
    /// it is the key's current value, even if the version that arrived is an older one.
    package func feedVersion(for version: StoredVersion) -> StoredVersion {
        version.merge == .log ? shown(for: version) : versions.first ?? version
    }

    package convenience init(
        _ key: RecordKey, positioned versions: [(version: RecordVersion, position: FeedPosition)]
    ) {
        self.init(key, versions.map { StoredVersion($0.version, at: $0.position) })
    }

    /// The entity tag, which is equal on nodes that hold the same versions.
    package let etag: String

    /// The label of the connector that wrote the key, if all versions carry the same label.
    package let origin: WriteOrigin?

    /// Nil unless the key has a value that will expire.
    package var lifetime: KeyLifetime? { KeyLifetime(stored) }

    /// Whether the key has no value because its time to live has passed.
    package var hasExpired: Bool {
        value == nil && stored.withoutOverruledExpiries.contains(where: \.record.isExpiry)
    }

    package var value: StoredVersion? {
        versions.first.flatMap { $0.record.kind == .put ? $0 : nil }
    }

    /// Whether there are siblings for a client to resolve. Log entries never conflict.
    package var hasConflict: Bool {
        versions.count > 1 && versions[0].merge != .log
            && versions.contains { $0.record.kind == .put }
    }

    /// What a listing shows: the key's value, or all its log entries, which are equally valid.
    package var listed: [StoredVersion] {
        guard let value else { return [] }
        if versions.count == 1 { return versions }
        return value.merge == .log ? versions.filter { $0.record.kind == .put } : [value]
    }
}
