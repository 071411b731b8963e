// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// Holds other servers' storage encryption keys in escrow. They request them when they start.
///
/// If this server's records are encrypted, so are these keys. A thief who takes all servers of a
/// site can therefore decrypt none of them.
///
/// Each key is a row of local state, of the kind `deposit`. Its name is the owner's 32-byte node ID
/// and the key's hash. Its value is an 8-byte serial number and the key.
package struct EscrowedKeys: Sendable {
    /// A server normally has one key. Beyond this limit only the newest key is replaced, so an
    /// attacker with a copy of the server's disk cannot evict the real one.
    package static let perNodeMax = 4

    let localState: any LocalStateStore
    let cipher: StorageCipher?

    package func save(_ key: Bytes32, of node: NodeID) throws {
        let hash = StorageCipher.keyID(of: key)
        // A corrupt copy does not match, so it is rewritten.
        if try self.key(hash, of: node) == key { return }
        let stored = try localState.all(.deposit, of: node.array)
            .filter { $0.name != node.array + hash.array }
            .sorted { Self.serial($0.value) < Self.serial($1.value) }
        var writer = WireWriter()
        writer.u64((stored.last.map { Self.serial($0.value) } ?? 0) &+ 1)
        writer.append(cipher?.encrypt(key.array) ?? key.array)
        try localState.put(.deposit, node.array + hash.array, value: writer.bytes)
        for row in stored.dropFirst(Self.perNodeMax - 1) {
            try localState.put(.deposit, row.name, value: nil)
        }
    }

    package func hasKey(for node: NodeID) throws -> Bool {
        try !localState.all(.deposit, of: node.array).isEmpty
    }

    package func owners() throws -> Set<NodeID> {
        Set(try localState.all(.deposit).compactMap { NodeID(Array($0.name.prefix(32))) })
    }

    /// A server's intact keys, the oldest first.
    package func keys(of node: NodeID) throws -> [Bytes32] {
        let stored = try localState.all(.deposit, of: node.array)
            .sorted { Self.serial($0.value) < Self.serial($1.value) }
        return try stored.compactMap { row in
            try Digest(Array(row.name.dropFirst(32))).flatMap { try key($0, of: node) }
        }
    }

    /// A server's key with the given hash; nil if it is absent or corrupt.
    package func key(_ hash: Digest, of node: NodeID) throws -> Bytes32? {
        guard let value = try localState.all(.deposit, of: node.array + hash.array).first?.value
        else { return nil }
        let bytes = Array(value.dropFirst(8))
        let key = Bytes32(cipher.map { $0.decrypt(bytes) ?? [] } ?? bytes)
        return key.flatMap { StorageCipher.keyID(of: $0) == hash ? $0 : nil }
    }

    private static func serial(_ value: [UInt8]) -> UInt64 {
        var reader = WireReader(value)
        return (try? reader.u64()) ?? 0
    }
}
