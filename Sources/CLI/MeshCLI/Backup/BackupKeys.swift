// SPDX-License-Identifier: Apache-2.0

import MeshBackup
import MeshCore
import MeshCrypto
import MeshTrust

/// Finds the private keys that open a sealed backup.
struct BackupKeys {
    let keys: KeysOption
    let connection: Connection

    /// The mesh of the directory that `--keys` names, if that has a root document.
    var namedMesh: MeshID? { keys.keys.flatMap { try? KeyDirectory($0).root().meshID } }

    /// Says whom a backup is sealed to.
    static func describe(_ holders: [BackupSeal.Holders]) -> String {
        holders.map { group in
            switch group.role {
            case .host: "backup.key on its host"
            case .enrol: "the enrol key"
            case .root: "\(group.threshold) of \(Console.count(group.keys.count, "root key"))"
            }
        }.joined(separator: ", or ")
    }

    /// Returns the backup's key. With `--keys`, only that directory counts, so that `--verify`
    /// can prove it.
    ///
    /// - Throws: `BackupError.locked` if no key fits.
    func open(_ seal: BackupSeal) throws -> [UInt8] {
        if keys.keys == nil, let own = HostKey(connection)?.read(),
            let key = try seal.open(with: [own])
        {
            return key
        }
        var obstacle: String
        do {
            let folder: KeyDirectory = try keys.unlockedFolder(for: connection)
            if let root = try? folder.root(), root.meshID != seal.meshID {
                throw Failure("\(folder.path) belongs to another mesh ('\(root.name)')")
            }
            obstacle = "\(folder.path) lacks the keys"
            // This includes retired keys. A script passes over a file that it cannot read, but
            // a person is not asked for the passphrase again.
            for prefix in ["enrol", "root-"] {
                var found: [SigningKey] = []
                for file in try folder.keyFiles(startingWith: prefix) {
                    do { found += try folder.signingKeys(file) } catch {
                        if Console.isInteractive { throw error }
                        obstacle = Failure.message(of: error)
                    }
                    if let key = try seal.open(with: found) { return key }
                }
            }
        } catch let error as BackupError {
            throw error
        } catch { obstacle = Failure.message(of: error) }
        throw BackupError.locked(
            """
            \(obstacle)
            it is the backup of \(seal.label)
            it needs the keys of version \(seal.rootVersion) of the mesh \(seal.meshID) \
            (see: meshctl keys status): \(Self.describe(seal.holders))
            """)
    }
}
