// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules

/// Loads and saves a scope's `PurgeLedger`, the local history of what retention has removed. It is
/// metadata in the database, so backups and standbys have it.
///
/// A ledger grows with every reboot of a writer. A short mark beside it therefore tells under which
/// policies and lists it is settled, so that a round without work need not read it.
struct StoredLedger {
    private let metadataKey: String
    private let markKey: String
    private var saved: PurgeLedger
    var value: PurgeLedger

    init(of scope: Scope, in snapshot: any RecordSnapshot) throws {
        metadataKey = "ledger/\(scope)"
        markKey = Self.markKey(of: scope)
        // A corrupt ledger counts as absent. The next purge rebuilds it from the centre's purge
        // lists, which name the records that every replica removes.
        saved =
            try snapshot.metadata(metadataKey).flatMap { try? PurgeLedger(decoding: $0) }
            ?? PurgeLedger()
        value = saved
    }

    static func isSettled(
        _ scope: Scope, under inputHash: [UInt8], revokedCentres: Int,
        in snapshot: any RecordSnapshot
    ) throws -> Bool {
        try snapshot.metadata(markKey(of: scope)) == mark(inputHash, UInt64(revokedCentres))
    }

    /// - Parameter inputHash: Identifies the policies and lists, if the ledger is settled with
    ///   them. Otherwise a change to the ledger removes the mark in the same transaction.
    mutating func save(with jobs: PurgeJobs, settledUnder inputHash: [UInt8]? = nil) throws {
        var values: [String: [UInt8]] =
            value == saved ? [:] : [metadataKey: value.encoded, markKey: []]
        if let inputHash { values[markKey] = Self.mark(inputHash, value.revokedServerCount) }
        guard !values.isEmpty else { return }
        try jobs.run(.metadataBatch(values))
        saved = value
    }

    private static func markKey(of scope: Scope) -> String { "settled/\(scope)" }

    private static func mark(_ inputHash: [UInt8], _ revokedCentres: UInt64) -> [UInt8] {
        inputHash + Array(String(revokedCentres).utf8)
    }
}
