// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshHealth
internal import MeshStore
internal import MeshTrust

/// Records the time of the last backup. It is stored in the store's local (unreplicated) state,
/// so a standby process inherits it.
///
/// Every method blocks on the disk.
struct BackupLog: Sendable {
    private enum Event: String {
        case completed, expected

        var name: [UInt8] { Array(rawValue.utf8) }
    }

    let store: StoreReader
    /// The seconds after which a backup is overdue; see `MeshConfiguration.backupMaxAge`.
    let limit: UInt64?

    private var now: UInt64 { store.nowMs / 1000 }

    func recordCompletion() throws { try record(.completed) }

    /// The first call that expects a backup stores the time from which it falls due.
    ///
    /// Without a `limit`, a central server expects a first backup unless a neighbour has a recent
    /// one, because the operator may back up any server of the site.
    ///
    /// - Parameter backedUp: the servers that report a backup that is not overdue.
    func status(backedUp: [Certificate]) throws -> BackupStatus {
        let entries: [(name: [UInt8], value: [UInt8])] = try store.localState.all(.backup)
        func time(of event: Event) -> UInt64? {
            entries.first { $0.name == event.name }
                .flatMap { UInt64(String(decoding: $0.value, as: UTF8.self)) }
        }
        let isCentral: Bool = store.identity.certificate.ticket.isCentral
        let expectsFirst: Bool =
            try limit.map { $0 > 0 }
            ?? (isCentral && time(of: .completed) == nil && !hasNeighbour(among: backedUp))
        if expectsFirst, time(of: .expected) == nil {
            store.attempt("note that backups are expected") { try record(.expected) }
        }
        return BackupStatus(
            completed: time(of: .completed),
            expectedSince: expectsFirst ? time(of: .expected) : nil,
            limit: limit, isCentral: isCentral, now: now)
    }

    private func hasNeighbour(among servers: [Certificate]) throws -> Bool {
        let own: Ticket = store.identity.certificate.ticket
        let others: [Certificate] = servers.filter {
            $0.ticket.site == own.site && $0.ticket.node != own.node && !store.revoked.contains($0)
        }
        guard !others.isEmpty else { return false }
        let departures: [NodeID: UInt64] = try store.peers.departureTimes()
        return others.contains { departures[$0.node] == nil }
    }

    private func record(_ event: Event) throws {
        try store.localState.put(.backup, event.name, value: Array(String(now).utf8))
    }
}
