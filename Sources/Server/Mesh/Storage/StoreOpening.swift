// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCrypto
internal import MeshStore

extension StorageBackend {
    /// Checks and locks a node's data directory, then opens its store.
    func open(
        _ configuration: MeshConfiguration, key: UnlockedKey?, logger: Logger, clock: any NodeClock
    ) throws -> any NodeStorage {
        try Sodium.start()
        let directory = configuration.directory
        try checkSchema(in: directory)
        let identity = try directory.identity()
        try configuration.checkDirectory()
        if try directory.encryption() != key.map({ .enabled($0.cipher.keyID) }) ?? .none {
            throw StoreError.unusable(
                "the records in \(directory.path) are encrypted; the server must be unlocked first")
        }
        let lock = try directory.lock()
        let runtime = configuration.runtimeDirectory.flatMap { WatermarkFile($0) }
        if let folder = configuration.runtimeDirectory, runtime == nil {
            logger.log(
                .folderUnused,
                "The runtime directory is not in memory, not private to this server, or already in use",
                metadata: ["folder": "\(folder)"])
        }
        var request = StorageRequest(
            directory: directory, identity: identity, lock: lock, cipher: key?.cipher,
            watermarkStore: runtime, wallMilliseconds: { clock.wallMilliseconds })
        request.writeRefusal = StoreError(refusal: DiskProbe(directory).testReopening())
        let storage = try open(request) { StorageMonitor.log($0, to: logger) }
        storage.store.reader.repairs.enable(following: storage.recoveryStatus)
        do {
            try configuration.vmClockDevice.flatMap(VMClock.init).map(storage.store.attach)
        } catch {
            logger.log(.storeOperationFailed, "Cannot read the VM generation: \(error)")
        }
        return storage
    }
}

extension MeshConfiguration {
    /// Refuses a data directory that must not be used, before any peer is contacted.
    func checkDirectory() throws {
        try directory.restrictToOwner()
        if directory.hasLeft {
            throw StoreError.unusable(
                "this server has left the mesh; to rejoin, remove \(directory.path) and join with a new ticket"
            )
        }
        if !allowVolatile { try directory.checkFileSystem() }
    }
}
