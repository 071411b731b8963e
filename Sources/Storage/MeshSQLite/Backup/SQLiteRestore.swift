// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshSQL
package import MeshStore
internal import MeshTrust

/// Prepares copies of a database, which no server has open, for use.
package enum SQLiteRestore {
    /// Throws unless a copy made by `sqlite3` is intact, and gives its pages their checksums.
    ///
    /// - Parameter verifiesRecords: false if the records are encrypted. The server verifies each
    ///   record as it reads it in any case.
    package static func adopt(
        _ path: String, as identity: DataDirectory.Identity, verifiesRecords: Bool
    ) throws {
        try ExternalCopy.check(path)
        try ExternalCopy.writeChecksums(path)
        guard try open(path, { try Meta.get($0, "node") }) == identity.certificate.node.array else {
            throw StoreError.otherNode
        }
        guard verifiesRecords else { return }
        let records = try SQLiteRecords(
            path: path,
            trust: TrustDirectory(root: identity.root, ownCertificate: identity.certificate))
        defer { records.close() }
        var next: FeedPosition? = .beginning
        while let position = next {
            next = try records.read { snapshot in
                let entries = try snapshot.feed(after: position, limit: 256)
                guard snapshot.corruptItems.isEmpty else {
                    throw StoreError.unusable("a record fails its checksum")
                }
                return entries.last?.position
            }
        }
    }

    /// Makes the next start write to new logs (a new *writer generation*).
    ///
    /// The original may have written more since the copy, and no sequence number may be reused.
    ///
    /// - Throws: also if this program does not support the schema.
    package static func endWriterGeneration(_ path: String) throws {
        try SchemaProbe.check(path)
        try open(path) { db in
            // A start continues the old logs only if it finds the previous process's feed epoch.
            try Meta.remove(db, "epoch")
            // After the copy was made, the original may have cancelled duplicate counter increments
            // and issued serial numbers. The copy would repeat that work if it resumed from its
            // saved progress. So remove the progress of `HistoryGaps` and of `SeriesAllocator`.
            // "mark/" is the prefix of the store's metadata keys.
            try Meta.remove(db, "mark/" + HistoryGaps.metadataKey)
            try Meta.remove(db, "mark/" + SeriesAllocator.headerKey)
        }
    }

    /// Makes the server distrust the tokens and policies in a database until a peer confirms them.
    package static func markRestored(_ path: String) throws {
        try DataDirectory.write([], to: DataDirectory.catchUpMarker(of: path), mode: 0o600)
    }

    /// Removes the auxiliary files of an earlier database at `path`, but keeps its local state.
    package static func removeRemains(of path: String) throws {
        let files = DatabaseFiles(database: path, disk: LocalDisk())
        try files.discardUnfinishedRebuild()
        try files.removeSidecarFiles()
    }

    static func open<T>(_ path: String, _ body: (Database) throws -> T) throws -> T {
        do {
            return try ChecksumVFS.withChecksums(path) {
                let pool = try DatabasePool(path: path, options: Schema.options())
                let result = try pool.write(body)
                try pool.withWriter { try $0.checkpoint(.truncate) }
                pool.close()
                return result
            }
        } catch { throw StoreError(translating: error) }
    }
}
