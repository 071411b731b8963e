// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCrypto
import MeshPostgres
import MeshSQLite
import MeshStore
import MeshTesting
import MeshTrust

/// The storage backends that tests run on; `sealed` means encrypted at rest. A new backend needs
/// only a case here.
enum StoreKind: String, CaseIterable, Sendable {
    case sqlite, sealed, dictionary, postgres, sealedPostgres

    private static let postgresURL = ProcessInfo.processInfo.environment["HOLDFAST_TEST_POSTGRES"]

    /// Tests/System/Postgres runs the same tests with the URL of a database that it has started.
    static var allCases: [StoreKind] {
        postgresURL == nil ? [.sqlite, .sealed, .dictionary] : [.postgres, .sealedPostgres]
    }

    /// Seeds of random histories. Each takes thousands of round trips to a database server.
    static var seeds: Range<UInt64> { postgresURL == nil ? 0..<6 : 0..<2 }

    private var cipher: StorageCipher? {
        [.sealed, .sealedPostgres].contains(self) ? TestMesh.encryption : nil
    }

    /// An empty database.
    func records(_ mesh: TestMesh, _ identity: DataDirectory.Identity) throws -> any RecordStore {
        switch self {
        case .dictionary: DictionaryRecords(root: mesh.root)
        case .sqlite, .sealed:
            try SQLiteRecords(
                path: mesh.path(identity),
                trust: TrustDirectory(root: mesh.root, ownCertificate: identity.certificate),
                cipher: cipher)
        case .postgres, .sealedPostgres:
            try PostgresRecords(
                PostgresSettings(
                    url: Self.postgresURL ?? "", passwordFile: nil,
                    store: .random(in: 1..<Int.max), leaseSeconds: 300),
                identity: identity, cipher: cipher)
        }
    }

    /// A store on an empty database, or on one that another store uses too.
    func open(
        _ mesh: TestMesh, _ identity: DataDirectory.Identity, on shared: (any RecordStore)? = nil
    ) throws -> Store {
        let records: any RecordStore = try shared ?? records(mesh, identity)
        let store = try Store(
            records: records,
            localState: SQLiteLocalState(path: mesh.path(identity) + "-notes"), identity: identity,
            lock: nil,
            cipher: cipher, wallMilliseconds: { 1_700_000_000_000 })
        // This kind also turns on MeshPostgres's optional `HotRowOverlay`. That feature is
        // independent of encryption, so it needs no `StoreKind` of its own.
        if self == .sealedPostgres, let postgres = records as? PostgresRecords {
            try postgres.resetOverlay(isActive: true)
        }
        return store
    }
}
