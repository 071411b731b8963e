// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshTrust

/// The keys and the root document of a new mesh.
package struct InitialKeys {
    /// The first version of the root document.
    package let root: RootDocument
    /// Signs tickets and policies.
    package let enrol: SigningKey
    /// The secret that all members share.
    package let secret: MeshSecret
    private let revoke: SigningKey
    private let rootKeys: [SigningKey]

    /// Generates `roots` root keys, of which `threshold` must sign, and the other keys.
    package init(name: String, roots: Int, threshold: UInt8, created: UInt64) throws {
        rootKeys = try (0..<roots).map { _ in SigningKey(seed: try Self.randomSeed()) }
        enrol = SigningKey(seed: try Self.randomSeed())
        revoke = SigningKey(seed: try Self.randomSeed())
        secret = MeshSecret(epoch: 1, value: try Self.randomSeed())
        root = RootDocument(
            name: name, created: created, threshold: threshold, roots: rootKeys,
            enrol: [enrol.publicKey.id],
            revoke: [revoke.publicKey.id, RootDocument.safeDefaultsSignal])
    }

    /// The secret files of a key directory, before any encryption under a passphrase.
    package var secretFiles: [(name: String, bytes: [UInt8])] {
        var shared = WireWriter()
        shared.u32(secret.epoch)
        shared.append(secret.value)
        let roots: [(String, [UInt8])] = rootKeys.enumerated().map {
            ("root-\($0 + 1).key", $1.seed.array)
        }
        return roots + [
            ("enrol.key", enrol.seed.array), ("revoke.key", revoke.seed.array),
            ("mesh.secret", shared.bytes),
        ]
    }

    package static func randomSeed() throws -> Bytes32 {
        guard let seed = Bytes32(Sodium.random(32)) else {
            throw SetupError("the random number generator failed")
        }
        return seed
    }
}
