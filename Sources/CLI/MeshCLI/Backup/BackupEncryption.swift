// SPDX-License-Identifier: Apache-2.0

import MeshBackup
import MeshCore
import MeshCrypto
import MeshTrust

/// Turns the archive that a server sends into the bytes to store.
struct BackupEncryption {
    private var encryptor: BackupCipher.Encryptor?
    /// Reads the archive until its root document has named the keys to seal to.
    private var scout: BackupVerifier?
    private var held: [UInt8] = []
    private var holders: [BackupSeal.Holders] = []

    var key: [UInt8] { encryptor?.key ?? [] }

    var description: String {
        guard encryptor != nil else { return "not encrypted" }
        return holders.isEmpty ? "encrypted" : "encrypted for \(BackupKeys.describe(holders))"
    }

    /// Leaves the archive as it is.
    init() {}

    init(passphrase: [UInt8]) throws {
        do { encryptor = try BackupCipher.Encryptor(passphrase: passphrase) } catch {
            throw Failure("cannot encrypt the backup: \(error)")
        }
    }

    /// Seals to the mesh's current keys, and to the host's if it has one.
    init(hostKey: Bytes32?) {
        scout = BackupVerifier(name: "the backup from the server")
        holders = hostKey.map { [BackupSeal.Holders(.host, of: [$0])] } ?? []
    }

    mutating func encrypt(_ bytes: [UInt8]) throws -> [UInt8] {
        guard scout != nil else { return encryptor?.encrypt(bytes) ?? bytes }
        held += bytes
        try scout?.consume(bytes)
        guard let root = scout?.root, let manifest = try scout?.decodedManifest() else {
            return []
        }
        holders =
            [
                BackupSeal.Holders(.enrol, of: root.enrolKeys),
                BackupSeal.Holders(
                    .root, threshold: Int(root.current.threshold), of: root.current.rootKeys),
            ].filter { !$0.keys.isEmpty } + holders
        encryptor = try BackupCipher.Encryptor { [holders] key in
            try BackupSeal(
                key: key, meshID: root.meshID, rootVersion: root.version, label: manifest.label,
                holders: holders, random: Sodium.random)
        }
        defer { (scout, held) = (nil, []) }
        return encryptor?.encrypt(held) ?? []
    }

    /// Returns the end of the output.
    mutating func finish() throws -> [UInt8] {
        if let scout { throw scout.failure(.corrupt("it lacks the root document")) }
        return encryptor?.finish() ?? []
    }
}
