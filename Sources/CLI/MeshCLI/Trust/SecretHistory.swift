// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTrust

/// The mesh secrets (pre-shared keys of the link handshake) in a key directory, by epoch.
///
/// Each rotation signs a *change*: a new secret with the next epoch. Changes made from another copy
/// of the directory may be missing. Parameters named `served` hold what a server reports.
struct SecretHistory {
    /// The name of the file of signed changes, in a key directory and in a data directory.
    static let file: String = "secrets"

    private let folder: KeyDirectory
    private let root: RootDocument
    private(set) var secrets: MeshSecrets

    init(_ folder: KeyDirectory, root: RootDocument) throws {
        (self.folder, self.root) = (folder, root)
        if folder.hasFile("mesh.secret") {
            secrets = try folder.secrets(of: root)
        } else {
            // A random value stands in for a lost first secret, because links use the newest.
            let first = MeshSecret(epoch: 1, value: try KeyDirectory.randomBytes32())
            secrets = MeshSecrets(first, changes: try folder.secretChanges(of: root))
        }
    }

    static func problem(in path: String, epoch: UInt32, served: UInt32) -> String {
        "\(path) is outdated: its mesh secret is at epoch \(epoch), and the server's at \(served) (run: meshctl keys refresh)"
    }

    static func changes(in bytes: [UInt8], root: RootDocument) throws -> [SecretDocument] {
        var reader = WireReader(bytes)
        var changes: [SecretDocument] = []
        while reader.left > 0 {
            let change: [UInt8] = try reader.medium("mesh secret", limit: SecretDocument.byteCount)
            changes.append(try SecretDocument(decoding: change, root: root))
        }
        return changes
    }

    /// The epochs that a server at `served` accepts and that the directory lacks.
    func missingEpochs(upTo served: UInt32) -> [UInt32] {
        let newest: UInt32 = max(served, secrets.newest.epoch)
        return (0..<min(newest, UInt32(MeshSecrets.epochsMax))).map { newest - $0 }
            .filter { $0 > secrets.first.epoch && secrets[$0] == nil }.sorted()
    }

    /// Requires signed proof if the server reports a later epoch than the directory has.
    ///
    /// Servers accept no gap, so they would refuse every secret that follows a false epoch.
    func verify(served: UInt32, by file: ServerSecrets?) throws {
        let own: UInt32 = secrets.newest.epoch
        guard served > own else { return }
        func refusal(_ reason: String) -> Failure {
            Failure(
                "the server reports secret epoch \(served) and \(folder.path) has epoch \(own), but \(reason); nothing was done. Run 'meshctl keys refresh' on the host of a server that you trust, or confirm the epoch with 'meshctl keys status' at other servers and pass it as --after-epoch"
            )
        }
        // A thief of the enrol key could otherwise sign the highest epoch and end all rotation.
        guard served - own <= UInt32(MeshSecrets.epochsMax) else {
            throw refusal("they are more than \(MeshSecrets.epochsMax) apart")
        }
        let changes: [SecretDocument]
        do { changes = try file?.changes(under: root) ?? [] } catch {
            throw refusal("the server's secrets cannot be verified: \(error)")
        }
        guard changes.contains(where: { $0.secret.epoch == served && $0.isTrusted(under: root) })
        else { throw refusal("no valid signature on this host proves the server's") }
    }

    /// Signs a new secret that follows both the directory's newest epoch and the server's.
    mutating func rotate(after served: UInt32) throws -> SecretDocument {
        let epoch: UInt32 = max(served, secrets.newest.epoch)
        guard epoch < .max else {
            throw Failure("cannot rotate the mesh secret: its epoch is at the maximum")
        }
        let change = SecretDocument(
            MeshSecret(epoch: epoch + 1, value: try KeyDirectory.randomBytes32()),
            key: try folder.enrolKey(of: root), mesh: root.meshID)
        secrets = MeshSecrets(secrets.first, changes: secrets.changes + [change])
        return change
    }

    /// Adds a server's valid changes. Each replaces any different change of the same epoch, which
    /// the server never accepted.
    mutating func merge(_ served: [SecretDocument]) {
        let valid: [SecretDocument] = served.filter { $0.isTrusted(under: root) }
        let own: [SecretDocument] = secrets.changes.filter { change in
            !valid.contains { $0.secret.epoch == change.secret.epoch }
        }
        secrets = MeshSecrets(secrets.first, changes: own + valid)
    }

    func save() throws {
        var writer = WireWriter()
        for change in secrets.changes { writer.medium(change.encoded) }
        try folder.writeSecret(writer.bytes, Self.file)
        guard !folder.hasFile("mesh.secret"), !secrets.changes.isEmpty else { return }
        var first = WireWriter()
        first.u32(secrets.first.epoch)
        first.append(secrets.first.value)
        try folder.writeSecret(first.bytes, "mesh.secret")
    }
}
