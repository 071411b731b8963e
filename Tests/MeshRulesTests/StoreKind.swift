// SPDX-License-Identifier: Apache-2.0

import MeshCrypto
import MeshSQLite
import MeshStore
import MeshTesting

/// The adapters of the port. Another one is a case here; no test changes for it.
enum StoreKind: String, CaseIterable, Sendable {
    case sqlite, sealed, dictionary

    private var seal: StorageSeal? { self == .sealed ? TestMesh.seal : nil }

    /// An empty database.
    func records(_ mesh: TestMesh, _ identity: DataDirectory.Identity) throws -> any RecordStore {
        switch self {
        case .dictionary: DictionaryRecords(root: mesh.root)
        case .sqlite, .sealed:
            try SQLiteRecords(
                path: mesh.path(identity),
                trust: TrustDirectory(root: mesh.root, own: identity.certificate), seal: seal)
        }
    }

    /// A store on an empty database, or on one that another store uses too.
    func open(
        _ mesh: TestMesh, _ identity: DataDirectory.Identity, on shared: (any RecordStore)? = nil
    ) throws -> Store {
        try Store(
            records: shared ?? records(mesh, identity),
            notes: SQLiteNotes(path: mesh.path(identity) + "-notes"), identity: identity, lock: nil,
            seal: seal, wallMilliseconds: { 1_700_000_000_000 })
    }
}
