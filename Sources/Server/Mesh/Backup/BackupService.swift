// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Logging
internal import MeshAPI
internal import MeshBackup
internal import MeshStore
internal import MeshTrust

/// Makes backups of a running node.
package struct BackupService: Sendable {
    /// How long a snapshot waits for a read that blocks it, and how often it tries.
    private static let (timeout, retryInterval) = (Duration.seconds(30), Duration.milliseconds(200))
    /// The node's identity files, besides `secretFiles` and the signature allowlists (`honours-*`).
    /// `sealed` names the storage key, and `keepers` lists the servers that escrow it.
    private static let identityFiles: Set = [
        "certificate", "root", "secrets", "seeds", "sealed", "keepers", "provisioning",
        "ticket-tls.pem", "settings.json",
        RemoteStoreFiles.numberName,
    ]
    /// A service manager may supply these as credentials instead.
    private static let secretFiles = ["node.key", "link.key", "mesh.secret"]

    let storage: any StorageMaintenance
    let store: StoreReader
    let configuration: MeshConfiguration
    let logger: Logger
    let clock: any NodeClock

    /// Takes a snapshot with every write acknowledged so far. Blocks on the disk.
    package func begin(includingContent: Bool) async throws -> PendingBackup {
        guard let source = storage.backups else {
            throw MeshError(
                .notImplemented,
                "this server's storage backend cannot make backups; back up its database with the database's own tools, and the data directory for the keys"
            )
        }
        let database: StorageSnapshot = try await snapshot(of: source)
        let hasTables: Bool = if case .tables = database { true } else { false }
        let (root, ticket) = (store.identity.root, store.fleetConfig.certificate.ticket)
        let manifest = BackupManifest(
            mesh: root.name, meshId: "\(root.meshID)", server: ticket.fullName,
            version: meshVersion, createdMs: clock.wallMilliseconds,
            directory: URL(filePath: configuration.dataDirectory).path, content: includingContent,
            sealed: store.cipher != nil, hasTables: hasTables)
        let json = Array(try MeshJSON.encode(manifest)) + [0x0a]
        // The identity is read after the snapshot, so its root document covers every record.
        return PendingBackup(
            store: store, logger: logger, clock: clock, time: Int(manifest.createdMs / 1000),
            files: try [SnapshotFile(name: BackupManifest.path, bytes: json)] + identity(),
            database: database,
            contentDirectory: includingContent ? configuration.content.directory : nil)
    }

    /// Records that a backup is safely stored, which only its receiver knows. Blocks on the disk.
    package func confirm() throws {
        try BackupLog(store: store, limit: configuration.backupMaxAge).recordCompletion()
    }

    private func snapshot(of source: any BackupSource) async throws -> StorageSnapshot {
        let deadline: Duration = clock.uptime + Self.timeout
        while clock.uptime < deadline {
            if let snapshot = try source.snapshot() { return snapshot }
            try await clock.sleep(for: Self.retryInterval)
        }
        throw MeshError(.busy, "a long read of the database blocks the snapshot; try again")
    }

    private func identity() throws -> [SnapshotFile] {
        let (manager, directory) = (FileManager.default, configuration.dataDirectory)
        let names = try manager.contentsOfDirectory(atPath: directory).filter {
            Self.identityFiles.contains($0) || $0.hasPrefix("honours-") && !$0.hasSuffix(".new")
        }
        let folders = [configuration.credentials, directory].compactMap(\.self)
        return try (Self.secretFiles + names.sorted()).map { name in
            let candidates = Self.secretFiles.contains(name) ? folders : [directory]
            guard
                let data = candidates.compactMap({ manager.contents(atPath: "\($0)/\(name)") })
                    .first
            else { throw MeshError(.storage, "cannot read \(directory)/\(name)") }
            return SnapshotFile(name: name, bytes: Array(data))
        }
    }
}
