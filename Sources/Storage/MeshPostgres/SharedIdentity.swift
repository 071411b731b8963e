// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshStore
internal import MeshTrust

/// Carries the identity files that change after a join to a standby's data directory: the root
/// document, the rotated mesh secrets, an approved certificate and the departure flag.
///
/// The files travel as unreplicated rows of local state in the shared database. The standby
/// verifies and adopts each as if a peer had sent it, so nothing is ever downgraded.
enum SharedIdentity {
    private static let rootName = Array("root".utf8)
    private static let certificateName = Array("certificate".utf8)
    private static let secretsName = Array("secrets".utf8)
    private static let leftName = Array("left".utf8)

    static func notes(of directory: DataDirectory) throws -> [PostgresLocalState.Note] {
        let identity = try directory.identity()
        var secrets = WireWriter()
        for change in identity.secrets.changes { secrets.medium(change.encoded) }
        let left: [PostgresLocalState.Note] = directory.hasLeft ? [(leftName, [1])] : []
        return left + [
            (rootName, identity.root.bundle), (certificateName, identity.certificate.encoded),
            (secretsName, secrets.bytes),
        ]
    }

    /// Whether the store records that the server has left the mesh. This needs no key.
    static func hasLeft(in transaction: Transaction) throws -> Bool {
        try !transaction.rows(
            """
            SELECT 1 FROM holdfast.note WHERE store = \(transaction.store)
            AND kind = \(LocalStateKind.identity.rawValue) AND name = \(leftName)
            """
        ).isEmpty
    }

    /// The root document in `notes`, if it is a valid one of this mesh.
    static func root(in notes: [PostgresLocalState.Note], of mesh: MeshID) -> RootDocument? {
        notes.first { $0.name == rootName }.flatMap {
            try? RootDocument(bundle: $0.value, of: mesh)
        }
    }

    /// Updates the files with whatever is newer in `notes`, and returns the resulting identity.
    static func adopt(
        _ notes: [PostgresLocalState.Note], into directory: DataDirectory
    ) throws -> DataDirectory.Identity {
        func value(_ name: [UInt8]) -> [UInt8] { notes.first { $0.name == name }?.value ?? [] }
        guard value(leftName).isEmpty else {
            try directory.remoteStore.discardQueryIndex()
            try directory.markLeft()
            throw StoreError.unusable("this server has left the mesh, so its standby stops")
        }
        let old = try directory.identity()
        var root = old.root
        if let next = Self.root(in: notes, of: root.meshID),
            try directory.adopt(next)
        {
            root = next
        }
        var secrets = WireReader(value(secretsName))
        while let bytes = try? secrets.medium("mesh secret", limit: SecretDocument.byteCount) {
            guard let change = try? SecretDocument(decoding: bytes, root: root) else { continue }
            _ = try directory.adopt(change, root: root)
        }
        if let approved = try? Certificate(decoding: value(certificateName), root: root) {
            _ = try directory.adopt(approved, replacing: old.certificate)
        }
        return try directory.identity()
    }
}
