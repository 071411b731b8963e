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
    /// Each reboot adds a log. Beyond this many, they move to a record that is rarely written.
    private static let recentLogsMax: Int = 8

    let writer: StoreWriter
    let site: String

    var scope: Scope { FleetChanges.receiptScope(of: site) }
    private var store: StoreReader { writer.reader }

    /// By name and server. A record counts only if the server in its key wrote it.
    func all() throws -> [String: [NodeID: LeaseRecord]] {
        let table: Table = try store.cached(from: scope) { () throws -> Table in
            var table = Table()
            for state in try list(Self.prefix) {
                let parts: [Substring] = state.key.description.split(separator: "/")
                guard parts.count == 3,
                    let version = state.versions.first(where: {
                        $0.dot.author.node.description == String(parts[2])
                    }),
                    // As for all status records, one that this version cannot read is absent.
                    let record = try? MeshJSON.decode(
                        LeaseRecord.self, from: Data(version.record.body))
                else { continue }
                table.leases[String(parts[1]), default: [:]][version.dot.author.node] = record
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
            let older: EventProgress = try archive(of: name).value(of: node, at: site)
            guard var progress: EventProgress = try all()[name]?[node]?.progress else { continue }
            progress.done.merge(older.done) { max($0, $1) }
            merged.merge(progress)
        }
        return merged
    }

    /// Returns the part of this server's progress that its archive lacks, after updating that.
    func shorten(_ progress: EventProgress, of name: String) async throws -> EventProgress {
        let archived: [String: UInt64] = try archive(of: name).own.done
        var recent: EventProgress = progress
        recent.done = progress.done.filter { archived[$0.key] != $0.value }
        guard recent.done.count > Self.recentLogsMax else { return recent }
        // The archive must not cover a failed event that the stored lease record does not list.
        var older = EventProgress()
        let stored: EventProgress? = try all()[name]?[store.identity.certificate.node]?.progress
        older.done = archived.merging(stored?.done ?? [:]) { max($0, $1) }
        try await archive(of: name).publish(older)
        recent.done = progress.done.filter { older.done[$0.key] != $0.value }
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

    private func archive(of name: String) -> StatusRecords<EventProgress> {
        StatusRecords(writer: writer, prefix: "lease-done/\(name)/", empty: EventProgress())
    }

    private func list(_ prefix: String) throws -> [KeyState] {
        try store.list(scope, prefix: Array(prefix.utf8), after: nil, limit: Self.keysMax)
    }
}
