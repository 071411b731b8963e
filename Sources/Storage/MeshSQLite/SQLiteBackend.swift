// SPDX-License-Identifier: Apache-2.0

package import MeshCrypto
package import MeshRules
package import MeshStore

/// Stores a node's records in SQLite files in its data directory.
package struct SQLiteBackend: StorageBackend {
    package init() {}

    package func checkSchema(in directory: DataDirectory) throws {
        try directory.checkDatabase()
        if try directory.remoteStore.number() != nil {
            throw StoreError.unusable(
                "this server's records are in PostgreSQL, but store.url is not set")
        }
    }

    /// Opens or creates the database, and rebuilds it first if it is corrupt.
    package func open(
        _ request: StorageRequest, notify: (StorageEvent) -> Void
    ) throws -> any NodeStorage {
        var host = SQLiteHost(wallMilliseconds: request.wallMilliseconds)
        host.isReadOnly = request.writeRefusal != nil
        if !host.isReadOnly {
            try ExternalCopy.adoptIfPresent(
                in: DatabaseFiles(database: request.directory.database, disk: LocalDisk()))
        }
        let origin = DirectoryOrigin(directory: request.directory)
        let isFirstStart: Bool = !origin.wasUsed
        return try RecoveringStore.open(
            path: request.directory.database, identity: request.identity, cipher: request.cipher,
            host: host, notify: notify
        ) { records, localState in
            let fingerprint: String = try request.directory.copyFingerprint()
            let store = try Store(
                records: records, localState: localState, identity: request.identity,
                lock: request.lock,
                cipher: request.cipher, wallMilliseconds: request.wallMilliseconds,
                watermarkStore: request.watermarkStore, writeRefusal: request.writeRefusal)
            // A copy of the data directory must not reuse the original's receipt numbers, so a
            // changed fingerprint starts a new number series. Even a `chown` changes the
            // fingerprint.
            store.identifyCopy(as: fingerprint)
            // A copy could also overdraw a bounded counter, so a copy must first catch up with
            // peers. This check uses `origin`, which only a real copy changes.
            CounterCatchUpMarker(store.reader).identifyDirectory(
                origin: origin.establish(), isFirstStart: isFirstStart)
            return store
        }
    }
}

extension Store {
    /// Opens or creates the store of a joined node in SQLite, without recovery. For offline tools.
    /// The last two parameters let tests simulate a restart and a resumed VM snapshot.
    package convenience init(
        path: String, identity: DataDirectory.Identity, lock: DataDirectory.Lock?,
        cipher: StorageCipher? = nil,
        random: @escaping @Sendable (Int) -> [UInt8] = Sodium.random,
        wallMilliseconds: @escaping @Sendable () -> UInt64,
        watermarkStore: (any WatermarkStore)? = nil, resumedState: StoredStart? = nil
    ) throws(StoreError) {
        let trust = TrustDirectory(root: identity.root, ownCertificate: identity.certificate)
        try self.init(
            records: try SQLiteRecords(path: path, trust: trust, cipher: cipher),
            localState: try SQLiteLocalState(path: path + "-notes"), identity: identity, lock: lock,
            cipher: cipher,
            random: random, wallMilliseconds: wallMilliseconds, watermarkStore: watermarkStore,
            resumedState: resumedState)
    }
}
