// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore

/// Reads a service's events from the logs of one scope, in the order of their arrival here.
///
/// A sequence number per log is valid at every server, so the reader needs no cursor.
struct EventReader: EventSource, Sendable {
    typealias Payload = MeshRecord
    private typealias Row = (version: RecordVersion, position: FeedPosition)

    private struct Logs: Sendable {
        var byTag: [String: (name: LogName, end: UInt64)] = [:]
    }

    /// Bounds the time in one snapshot. The next call continues.
    private static let skippedMax: Int = 1024

    let records: LeaseRecords
    let name: String
    let scope: Scope
    private let prefix: [UInt8]

    private var store: StoreReader { records.writer.reader }
    var scopes: [Scope] { [scope, records.scope] }
    var ownLog: String { Self.tag(of: store.author) }

    init(_ name: String, source: LeaseRecord.Source, records: LeaseRecords) throws {
        let resolver = ScopeResolver(store: records.writer.reader)
        _ = try resolver.applicationPolicy(of: source.namespace)
        scope = try resolver.scope(of: source.namespace, site: records.site)
        prefix = Array(source.prefix.utf8)
        self.name = name
        self.records = records
    }

    func storedProgress() throws -> EventProgress { try records.progress(of: name) }

    func ends() throws -> [String: UInt64] { try logs().byTag.mapValues { $0.end } }

    func next(after done: inout [String: UInt64]) throws -> SourceEvent<MeshRecord>? {
        let logs: Logs = try self.logs()
        // The read throws at its end if it has passed over a corrupt row.
        var passed: [String: UInt64] = done
        let found = try store.read(allOf: scope) { snapshot -> SourceEvent<MeshRecord>? in
            var rows: [Row] = try logs.byTag.keys.compactMap {
                try first(of: $0, after: &passed, in: logs, snapshot)
            }
            for _ in 0..<Self.skippedMax {
                guard let index = rows.indices.min(by: { rows[$0].position < rows[$1].position })
                else { break }
                let row: Row = rows.remove(at: index)
                if let event = try event(of: row, after: passed, snapshot) { return event }
                let tag: String = Self.tag(of: row.version.dot.author)
                passed[tag] = row.version.dot.sequence
                if let following = try first(of: tag, after: &passed, in: logs, snapshot) {
                    rows.append(following)
                }
            }
            return nil
        }
        done = passed
        return found
    }

    func event(at place: EventPlace) throws -> SourceEvent<MeshRecord>? {
        guard let log = try logs().byTag[place.log], place.sequence > 0 else { return nil }
        return try store.read(allOf: scope) { snapshot -> SourceEvent<MeshRecord>? in
            let rows = try snapshot.liveRecords(of: log.name, after: place.sequence - 1, limit: 1)
            guard let row = rows.first, row.version.dot.sequence == place.sequence else {
                return nil
            }
            return try event(of: row, after: nil, snapshot)
        }
    }

    /// The count is an upper bound: it includes superseded records and keys outside the prefix.
    func backlog(after done: [String: UInt64]) throws -> (count: UInt64, age: Duration) {
        let logs: Logs = try self.logs()
        var passed: [String: UInt64] = done
        let oldest: FeedPosition? = try store.read { snapshot -> FeedPosition? in
            try logs.byTag.keys.compactMap { (tag: String) throws -> FeedPosition? in
                try first(of: tag, after: &passed, in: logs, snapshot)?.position
            }.min()
        }
        var count: UInt64 = 0
        for (tag, log) in logs.byTag { count &+= log.end - min(log.end, passed[tag] ?? 0) }
        return (count: count, age: oldest?.age(at: store.nowMs) ?? .zero)
    }

    private func logs() throws -> Logs {
        try store.cached(from: scope) { () throws -> Logs in
            var logs = Logs()
            for (log, head) in try store.read({ try $0.heads(in: scope, limit: .max) }) {
                logs.byTag[Self.tag(of: log.author)] = (name: log, end: head.frontier)
            }
            return logs
        }
    }

    /// The next live record of a log. If there is none, it advances `done` to the log's end.
    private func first(
        of tag: String, after done: inout [String: UInt64], in logs: Logs,
        _ snapshot: any RecordSnapshot
    ) throws -> Row? {
        let last: UInt64 = done[tag] ?? 0
        guard let log = logs.byTag[tag], last < log.end else { return nil }
        let row: Row? = try snapshot.liveRecords(of: log.name, after: last, limit: 1).first
        if let row, row.version.dot.sequence <= log.end { return row }
        done[tag] = log.end
        return nil
    }

    /// - Parameter done: if given, a record is no event if another one of its key stands for it.
    private func event(
        of row: Row, after done: [String: UInt64]?, _ snapshot: any RecordSnapshot
    ) throws -> SourceEvent<MeshRecord>? {
        let version = StoredVersion(row.version, at: row.position)
        let key: RecordKey = version.record.key
        guard key.utf8.starts(with: prefix), !FilePart.isPart(key) else { return nil }
        let state = KeyState(
            key, positioned: try snapshot.versions(of: KeyName(scope: scope, key: key)))
        func isDone(_ other: StoredVersion) -> Bool {
            other.dot.sequence <= (done?[Self.tag(of: other.dot.author)] ?? 0)
        }
        let isDue: Bool = ScopeFollower.needsEvent(
            version, among: state.stored, wasSent: isDone, comesLater: { !isDone($0) })
        guard done == nil || isDue else { return nil }
        let shown: StoredVersion = state.feedVersion(for: version)
        var record = MeshRecord(shown, of: state, in: scope, epoch: store.epoch)
        record.position = row.position
        record.cause = version.dot
        let parts: [StoredVersion] = state.stored.filter {
            version.merge != .log || state.shown(for: $0).dot == shown.dot
        }
        let id: String =
            version.merge == .log ? record.eventID : EventID.value(of: state, in: scope)
        var result = SourceEvent<MeshRecord>(
            place: EventPlace(
                id: id, log: Self.tag(of: version.dot.author), sequence: version.dot.sequence),
            records: parts.map { (part: StoredVersion) -> EventPart in
                (
                    author: part.dot.author.node, log: Self.tag(of: part.dot.author),
                    sequence: part.dot.sequence, writtenMs: part.record.stamp.milliseconds
                )
            }, payload: record)
        result.isRetried = parts.contains { $0.record.isRetried }
        let earlier: [StoredVersion] = parts.filter(isDone)
        result.isUnchanged =
            !earlier.isEmpty && EventID.value(of: KeyState(key, earlier), in: scope) == id
        return result
    }

    private static func tag(of author: Author) -> String {
        "\(author.node.description.prefix(16)).\(String(author.generation.value, radix: 16))"
    }
}
