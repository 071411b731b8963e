// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules

/// Loads and saves a scope's `PurgeLedger`, the local history of what retention has removed. It is
/// metadata in the database, so backups and standbys have it.
struct StoredLedger {
    private let metadataKey: String
    private var saved: PurgeLedger
    var value: PurgeLedger

    init(of scope: Scope, in snapshot: any RecordSnapshot) throws {
        metadataKey = "ledger/\(scope)"
        // A corrupt ledger counts as absent. The next purge rebuilds it from the centre's purge
        // lists, which name the records that every replica removes.
        saved =
            try snapshot.metadata(metadataKey).flatMap { try? PurgeLedger(decoding: $0) }
            ?? PurgeLedger()
        value = saved
    }

    mutating func save(with jobs: PurgeJobs) throws {
        guard value != saved else { return }
        try jobs.run(.metadata(metadataKey, value.encoded))
        saved = value
    }
}
