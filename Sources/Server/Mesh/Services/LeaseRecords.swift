// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// The records of one site's leases. Methods read the database.
struct LeaseRecords: Sendable {
    private struct Table: Sendable {
        var leases: [String: [NodeID: LeaseRecord]] = [:]
    }

    static let prefix: String = "lease/"
    private static let keysMax: Int = 4096
    /// Each reboot adds a log. Beyond this many, they move to an archive.
    private static let recentLogsMax: Int = 8
    /// The last digit of a log's tag selects its part of the archive, which holds 1,300 logs.
    private static let archiveParts: String = "0123456789abcdef"

    let writer: StoreWriter
    let site: String

    var scope: Scope { CopyCodec.statusScope(at: site) }
    private var store: StoreReader { writer.reader }

    /// By name and server. A record counts only if the server in its key wrote it.
    func all() throws -> [String: [NodeID: LeaseRecord]] {
        let table: Table = try store.cached(from: scope) { () throws -> Table in
            var table = Table()
            for state in try list(Self.prefix) {
                let parts: [Substring] = state.key.description.split(separator: "/")
                guard parts.count == 3 else { continue }
                let name = String(parts[1])
                for version in state.versions
                where version.dot.author.node.description == String(parts[2]) {
                    // As for all status records, one that this version cannot read is absent.
                    guard
                        let record = try? MeshJSON.decode(
                            LeaseRecord.self, from: Data(version.record.body))
                    else { continue }
                    // An older sibling is from before a restore, and may have more progress.
                    let node: NodeID = version.dot.author.node
                    var newest: LeaseRecord = table.leases[name]?[node] ?? record
                    if let lost: EventProgress = record.progress {
                        var progress: EventProgress = newest.progress ?? lost
                        progress.merge(lost)
                        newest.progress = progress
                    }
                    table.leases[name, default: [:]][node] = newest
                }
            }
            return table
        }
        return table.leases
    }

    func publish(_ record: LeaseRecord, of name: String) async throws {
        try await StatusRecords(
            writer: writer, prefix: "\(Self.prefix)\(name)/", empty: LeaseRecord()
        )
        .publish(record)
    }

    /// The merged progress of all servers.
    func progress(of name: String) throws -> EventProgress {
        var merged = EventProgress()
        for (node, _) in try all()[name] ?? [:] {
            // The archive is read first, because it must not be newer than the lease record.
            let older: [String: UInt64] = try archived(of: name, by: node)
            guard var progress: EventProgress = try all()[name]?[node]?.progress else { continue }
            progress.done.merge(older) { max($0, $1) }
            merged.merge(progress)
        }
        return merged
    }

    /// Returns the part of this server's progress that its archive lacks, after updating that.
    func shorten(_ progress: EventProgress, of name: String) async throws -> EventProgress {
        let own: NodeID = store.identity.certificate.node
        var older: [String: UInt64] = try archived(of: name, by: own)
        var recent: EventProgress = progress
        recent.done = progress.done.filter { older[$0.key] != $0.value }
        guard recent.done.count > Self.recentLogsMax else { return recent }
        // The archive must not cover a failed event, which the stored lease record may not list.
        let failing: Set<String> = Set(progress.failed.map(\.log))
        older.merge(progress.done.filter { !failing.contains($0.key) }) { max($0, $1) }
        for digit in Self.archiveParts {
            var part = EventProgress()
            part.done = older.filter { $0.key.last == digit }
            try await archive(of: name, part: digit).publish(part)
        }
        recent.done = progress.done.filter { older[$0.key] != $0.value }
        return recent
    }

    func isDropped(_ id: String, of name: String) throws -> Bool {
        try store.get(RecordKey("lease-drop/\(name)/\(id)"), in: scope)?.value != nil
    }

    func drop(_ id: String, of name: String) async throws {
        let write = Write(
            .put, try RecordKey("lease-drop/\(name)/\(id)"), contentType: "application/json",
            body: Array("{}".utf8))
        try await writer.write([write], in: scope)
    }

    func delete(_ name: String) async throws {
        // One commit deletes all, or a server would copy from a remaining record into a new one.
        let prefixes: [String] = ["lease-drop/", "lease-done/", Self.prefix]
        let states: [KeyState] = try prefixes.flatMap { try list("\($0)\(name)/") }
        try await writer.write(states.map { Write(.delete, $0.key, body: []) }, in: scope)
    }

    private func archived(of name: String, by node: NodeID) throws -> [String: UInt64] {
        var done: [String: UInt64] = [:]
        for digit in Self.archiveParts {
            let part: EventProgress = try archive(of: name, part: digit).value(of: node, at: site)
            done.merge(part.done) { max($0, $1) }
        }
        return done
    }

    private func archive(of name: String, part: Character) -> StatusRecords<EventProgress> {
        StatusRecords(writer: writer, prefix: "lease-done/\(name)/\(part)/", empty: EventProgress())
    }

    private func list(_ prefix: String) throws -> [KeyState] {
        try store.list(scope, prefix: Array(prefix.utf8), after: nil, limit: Self.keysMax)
    }
}
