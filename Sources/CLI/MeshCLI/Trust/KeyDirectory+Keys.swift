// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshCore
import MeshCrypto
import MeshTrust

/// Loads the root document and the private keys that it lists.
///
/// A key is matched by its public key as well as its file name, because an interrupted rotation
/// leaves the old and the new key side by side.
extension KeyDirectory {
    /// The root document, with its allowlist of the signatures by retired keys that remain valid.
    func root() throws -> RootDocument {
        guard hasFile("root") else {
            throw Failure(
                "\(path)/root is missing or cannot be read; if the root keys are there, run 'meshctl keys refresh'"
            )
        }
        do {
            let root = try RootDocument(decoding: try read("root"))
            guard let name = root.allowlistFile else { return root }
            let complete = try root.with(try Allowlist(decoding: try read(name)))
            guard complete.hasAllowlist else {
                throw Failure(
                    "\(path)/\(name) does not match the root document; restore it from a backup")
            }
            return complete
        } catch let error as TrustError {
            throw Failure("\(path)/root: \(error)")
        }
    }

    /// Writes the allowlist first, because the root document is incomplete without it.
    func write(_ root: RootDocument) throws {
        if let name = root.allowlistFile { try write(root.allowlist.encoded, name) }
        try write(root.encoded, "root")
    }

    /// The initial mesh secret (the pre-shared key of the link handshake) and its rotations.
    func secrets(of root: RootDocument) throws -> MeshSecrets {
        var reader = WireReader(try readSecret("mesh.secret"))
        do {
            let first = MeshSecret(epoch: try reader.u32(), value: try reader.bytes32())
            try reader.finish()
            return MeshSecrets(first, changes: try secretChanges(of: root))
        } catch is WireError {
            throw Failure("\(path)/mesh.secret is corrupt; restore it from a backup")
        }
    }

    func secretChanges(of root: RootDocument) throws -> [SecretDocument] {
        guard hasFile(SecretHistory.file) else { return [] }
        do {
            return try SecretHistory.changes(in: readSecret(SecretHistory.file), root: root)
        } catch let error as TrustError {
            throw Failure("\(path)/secrets: \(error)")
        } catch is WireError {
            throw Failure("\(path)/secrets is corrupt; restore it from a backup")
        }
    }

    /// The key that signs tickets and policies.
    func enrolKey(of root: RootDocument) throws -> SigningKey {
        try key("enrol", among: root.enrolKeys).key
    }

    func revokeKey() throws -> (key: SigningKey, mesh: MeshID) {
        let root = try root()
        return (try key("revoke", among: root.revokeKeys).key, root.meshID)
    }

    /// Loads the current root keys, and fails if there are fewer than the signing threshold.
    ///
    /// - Parameter purpose: what they are needed for, for the error message.
    func rootKeys(of root: RootDocument, for purpose: String) throws -> [SigningKey] {
        let keys = try signingKeys("root-").filter {
            root.current.rootKeys.contains($0.publicKey.id)
        }
        guard keys.count >= Int(root.current.threshold) else {
            throw Failure(
                "\(purpose) needs \(Console.count(Int(root.current.threshold), "root key")) in \(path), but found \(keys.count); copy root-*.key there, and remove them afterwards"
            )
        }
        return keys
    }

    /// Finds the role's newest key file whose public key is in `publicKeys`.
    func key(
        _ role: String, among publicKeys: [Bytes32]
    ) throws -> (key: SigningKey, file: String) {
        let files = try keyFileNames(of: role)
        for file in files {
            guard let seed = Bytes32(try readSecret(file)) else {
                throw Failure("\(path)/\(file) is not a valid key file; restore it from a backup")
            }
            let key = SigningKey(seed: seed, isGuarded: true)
            if publicKeys.contains(key.publicKey.id) { return (key, file) }
        }
        throw Failure(
            files.isEmpty
                ? "\(path)/\(role).key is missing or cannot be read"
                : "\(path)/\(files[0]) is not a current key according to \(path)/root; it was rotated or belongs to another mesh"
        )
    }

    /// The names of a role's key files, newest first.
    func keyFileNames(of role: String) throws -> [String] {
        let all = try FileManager.default.names(in: path)
        func version(_ name: String) -> Int? {
            if name == "\(role).key" { return 1 }
            guard name.hasPrefix("\(role)-"), name.hasSuffix(".key") else { return nil }
            return Int(name.dropFirst(role.count + 1).dropLast(4))
        }
        return all.filter { version($0) != nil }
            .sorted { (version($0) ?? 0) > (version($1) ?? 0) }
    }
}
