// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshCore
import MeshCrypto
import MeshIdentity

/// Opens the backups that were made on a server's host, so that they need no key directory there.
///
/// No backup contains it. A key of the server's identity would not do: with a retired key, a thief
/// could take that from an old backup, and open every later one.
struct HostKey {
    private let directory: String

    private var path: String { directory + "/backup.key" }

    /// Returns nil unless the server runs on this host.
    init?(_ connection: Connection) {
        guard let directory = (try? Target(connection))?.localDirectory else { return nil }
        self.directory = directory
    }

    func read() -> SigningKey? {
        // Without a readable key, the caller asks for the key directory.
        let seed: [UInt8]? = try? DataDirectory.readSecret(path, isUserSupplied: true)
        return seed.flatMap { Bytes32($0) }.map { SigningKey(seed: $0, isGuarded: true) }
    }

    /// Returns nil if the directory is not writable, or if the server keeps its keys off the disk,
    /// as in a TPM: this key and a backup would reveal them.
    func readOrCreate() async -> SigningKey? {
        try? await asOwner(of: directory) {
            _ = try DataDirectory(directory).identity()
            if read() == nil {
                try DataDirectory.write(Sodium.random(32), to: path, mode: 0o600)
            }
            return read()
        }
    }
}
