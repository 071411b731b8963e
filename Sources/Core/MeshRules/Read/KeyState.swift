// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// One version of a key as it is shown.
package struct StoredVersion: Sendable {
    /// Its place.
    package let dot: Dot
    /// The record.
    package let record: MeshReplication.Record
    /// The position in this node's change feed.
    package let position: FeedPosition
    /// The merge kind of the policy under which it was written.
    package let merge: MergeKind

    /// Whether it is shown before another of its key.
    func precedes(_ other: StoredVersion) -> Bool {
        if merge != other.merge { return merge.rank < other.merge.rank }
        return merge == .log
            ? position < other.position
            : (record.stamp, dot) > (other.record.stamp, other.dot)
    }
}

extension StoredVersion {
    /// A version as a store holds it.
    package init(_ held: HeldVersion, at position: FeedPosition) {
        self.init(dot: held.dot, record: held.record, position: position, merge: held.merge)
    }

    /// The same place with what is shown there.
    fileprivate func showing(
        _ kind: MeshReplication.Record.Kind, _ type: String, body: [UInt8],
        position: FeedPosition
    ) -> StoredVersion {
        StoredVersion(
            dot: dot,
            record: MeshReplication.Record(
                kind: kind, stamp: record.stamp, key: record.key, context: .empty,
                contentType: type, body: body),
            position: position, merge: merge)
    }
}

extension MergeKind {
    /// Which comes first where servers defined a namespace in two ways.
    fileprivate var rank: Int {
        switch self {
        case .log: 0
        case .register: 1
        case .counter: 2
        case .fields: 3
        }
    }
}

/// A key with all its live versions, the shown one first.
package struct KeyState: Sendable {
    /// The key.
    package let key: RecordKey
    /// Live versions, deletions among them, in the order of display.
    package let versions: [StoredVersion]
    /// The live versions as they are stored, before they are merged for display.
    package let stored: [StoredVersion]

    /// Puts versions in the order of display, each write once, though several servers took it. Of
    /// values the one with the latest stamp comes first; of entries of a log the one that was
    /// held here first, since any order by stamp or hash could be chosen by a thief.
    ///
    /// Cells of a counter are shown as the value that they add up to, fields as the object that
    /// they make, before what else is there of a field.
    init(_ key: RecordKey, _ versions: [StoredVersion]) {
        (self.key, stored) = (key, versions)
        etag = EntityTag.of(versions.map(\.dot))
        origin = versions.first.flatMap { WriteOrigin($0.record.extensions) }.flatMap { origin in
            versions.allSatisfy { WriteOrigin($0.record.extensions) == origin } ? origin : nil
        }
        if versions.count == 1, [.register, .log].contains(versions[0].merge) {
            self.versions = versions
            return
        }
        let distinct = Self.distinct(versions.withoutOverruledExpiries)
        var shown = distinct.filter { [.register, .log].contains($0.merge) }
        shown += Self.value(of: distinct.filter { $0.merge == .counter })
        shown += Self.object(of: distinct.filter { $0.merge == .fields })
        // Where servers defined a namespace in two ways, each way has its place.
        self.versions = shown.enumerated().sorted { one, other in
            let (mine, theirs) = (one.element, other.element)
            if mine.merge == theirs.merge, mine.merge == .fields {
                return one.offset < other.offset
            }
            return mine.precedes(theirs)
        }.map(\.element)
    }

    /// What the cells of a counter add up to, in the place of the latest.
    private static func value(of cells: [StoredVersion]) -> [StoredVersion] {
        guard let latest = cells.first(where: { one in cells.allSatisfy { !$0.precedes(one) } })
        else { return [] }
        let sum = CounterSum(
            cells.compactMap { version in
                CounterCell(version.record).map { (version.dot.author.node, $0) }
            })
        let body = Array("{\"value\":\(sum.value)}".utf8)
        return [latest.showing(.put, "application/json", body: body, position: newest(of: cells))]
    }

    /// The object that fields make, in the place of the latest of them, then other versions of
    /// fields whose writers had not seen each other.
    private static func object(of parts: [StoredVersion]) -> [StoredVersion] {
        let set = FieldSet(parts.map { ($0.record, $0.dot) })
        let shown = set.fields.values.map { parts[$0.shown] }
        guard let latest = shown.first(where: { one in shown.allSatisfy { !$0.precedes(one) } })
        else { return [] }
        // Two servers that made the key at the same time do not contradict each other.
        let disputed = set.fields.filter { !$0.key.isEmpty }.values.flatMap(\.siblings)
        let siblings = disputed.map { parts[$0] }.sorted {
            $0.record.part == $1.record.part
                ? $0.precedes($1)
                : $0.record.part.lexicographicallyPrecedes($1.record.part)
        }
        let position = newest(of: parts)
        let object =
            set.holdsValue
            ? latest.showing(.put, "application/json", body: set.object, position: position)
            : latest.showing(.delete, "", body: [], position: position)
        return [object] + siblings
    }

    private static func newest(of versions: [StoredVersion]) -> FeedPosition {
        versions.map(\.position).max() ?? .beginning
    }

    /// One record for each write: its earliest attempt, so that a delayed one hides no later value.
    private static func distinct(_ versions: [StoredVersion]) -> [StoredVersion] {
        var first: [OneWrite: StoredVersion] = [:]
        let writes = versions.map { OneWrite($0.record, $0.merge) }
        for (write, version) in zip(writes, versions) {
            guard let write else { continue }
            // Entries of a log are shown oldest first, and everything else newest first.
            if let known = first[write], version.precedes(known) != (version.merge == .log) {
                continue
            }
            first[write] = version
        }
        if first.isEmpty { return versions }
        return zip(writes, versions).filter { write, version in
            write.map { first[$0]?.dot == version.dot } ?? true
        }.map(\.1)
    }

    /// What is shown of a version: itself, or what stands for it, be it the record of the same
    /// write, the value of a counter or the object that a field is of.
    package func shown(for version: StoredVersion) -> StoredVersion {
        if version.merge == .counter || version.merge == .fields {
            return versions.first { $0.merge == version.merge } ?? version
        }
        guard let write = OneWrite(version.record, version.merge) else { return version }
        return versions.first { OneWrite($0.record, $0.merge) == write } ?? version
    }

    /// The receipt numbers of all attempts of a log entry, in the same order on every server.
    package func numbers(of entry: StoredVersion) -> [SerialNumber] {
        guard entry.merge == .log, let own = SerialNumber(entry.record.extensions) else {
            return []
        }
        guard stored.count > 1, let write = OneWrite(entry.record, .log) else { return [own] }
        let attempts: [StoredVersion] = stored.filter { OneWrite($0.record, $0.merge) == write }
        let numbers = Set(attempts.compactMap { SerialNumber($0.record.extensions) })
        return numbers.sorted { ($0.series, $0.number) < ($1.series, $1.number) }
    }

    /// What the feed says of a key where a version came to live: of a value what is shown now,
    /// though an older one came late; of a log the entry.
    package func told(for version: StoredVersion) -> StoredVersion {
        version.merge == .log ? shown(for: version) : versions.first ?? version
    }

    /// What is shown of the live versions that a store holds.
    package init(_ key: RecordKey, held versions: [(held: HeldVersion, position: FeedPosition)]) {
        self.init(key, versions.map { StoredVersion($0.held, at: $0.position) })
    }

    /// Names the state: equal on two nodes that hold the same versions.
    package let etag: String

    /// The origin that all versions share, if any.
    package let origin: WriteOrigin?

    /// Nil unless the key has a value that will expire.
    package var lifetime: KeyLifetime? { KeyLifetime(stored) }

    /// Whether the key has no value because its time to live has passed.
    package var hasExpired: Bool {
        value == nil && stored.withoutOverruledExpiries.contains(where: \.record.isExpiry)
    }

    /// The shown version, if the key holds a value.
    package var value: StoredVersion? {
        versions.first.flatMap { $0.record.kind == .put ? $0 : nil }
    }

    /// Whether values stand beside each other that a write may settle. Entries of a log do not
    /// contradict each other.
    package var isContested: Bool {
        versions.count > 1 && versions[0].merge != .log
            && versions.contains { $0.record.kind == .put }
    }

    /// What a list shows of the key: its value, or every entry of a log, since none of those is
    /// less true than another.
    package var listed: [StoredVersion] {
        guard let value else { return [] }
        return value.merge == .log ? versions.filter { $0.record.kind == .put } : [value]
    }
}
