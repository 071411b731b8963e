// SPDX-License-Identifier: Apache-2.0

internal import MeshStore
internal import Synchronization

/// Takes the snapshot of an open database that a backup contains.
struct DatabaseSnapshot: BackupSource {
    let files: DatabaseFiles
    let records: SQLiteRecords
    let localState: SQLiteLocalState
    let corruptionGuard: CorruptionGuard

    func snapshot() throws -> StorageSnapshot? {
        if let corruption = corruptionGuard.corruption { throw corruption.error }
        // Copy the local state first, so that it is never newer than the database.
        let localState = try localState.serialized()
        guard let pages = try records.afterFullCheckpoint({ try corruptionGuard.beginSnapshot() })
        else {
            return nil
        }
        let name = String(files.database.split(separator: "/").last ?? "")
        let verifier = Mutex(PageVerifier())
        let database = SnapshotFile(name: name, size: pages.size) { range in
            let bytes = try pages.read(range)
            let page = verifier.withLock { $0.firstCorruptPage(in: bytes, at: range.lowerBound) }
            guard let page else { return bytes }
            let error = Corruption(cause: "page \(page) fails its checksum").error
            corruptionGuard.reportIfCorruption(error)
            throw error
        }
        // The journal reports recent rebuilds of a corrupt database. A server that is restored from
        // this backup learns from it whether records are still missing.
        let journal: SnapshotFile? = try files.disk.open(files.journal).map {
            SnapshotFile(
                name: name + DatabaseFiles.journalSuffix, bytes: try $0.read($0.size, at: 0))
        }
        let notesFile = SnapshotFile(name: name + "-notes", bytes: localState)
        return .files([database, notesFile, journal].compactMap(\.self))
    }
}
