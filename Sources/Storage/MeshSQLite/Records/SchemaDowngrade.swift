// SPDX-License-Identifier: Apache-2.0

package import MeshIdentity
internal import MeshStore

extension DataDirectory {
    /// Returns the database of a stopped server to the schema that releases 0.1.0 and 0.2.0 read.
    package func downgradeDatabase() throws -> (from: Int, to: Int) {
        let files = DatabaseFiles(database: database, disk: LocalDisk())
        guard files.disk.exists(database) else {
            throw StoreError.unusable("\(path) has no SQLite database")
        }
        let directoryLock: Lock = try lock()
        defer { withExtendedLifetime(directoryLock) {} }
        try SchemaProbe.check(database)
        // SQLite would silently discard the corrupt part of a write-ahead log.
        if let cause = try files.requestedRebuild?.cause ?? DatabaseImage(files).findCorruption() {
            throw StoreError.unusable(
                "\(database) is corrupt (\(cause)); start this version once to rebuild it")
        }
        let version = try SchemaProbe.version(at: database, history: .released, on: files.disk)
        let reserve = SpaceReserve(files: files)
        guard version == Schema.baseline || reserve.allowsSchemaChange else {
            throw StoreError.unusable(
                "the downgrade needs \(reserve.spaceForSchemaChange >> 20 + 1) MiB of free space")
        }
        try files.disk.remove(files.walMarker)
        let found: Int = try SQLiteRestore.open(database, SchemaHistory.released.revertToBaseline)
        return (found, Schema.baseline)
    }
}
