// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// Holds other servers' storage encryption keys in escrow. They request them when they start.
///
/// If this server's records are encrypted, so are these keys. A thief who takes all servers of a
/// site can therefore decrypt none of them.
package struct Deposits: Sendable {
    /// A server normally has one key. Beyond this limit only the newest key is replaced, so an
    /// attacker with a copy of the server's disk cannot evict the real one.
    package static let perNodeMax = 4

    private let notes: any NoteStore
    private let seal: StorageSeal?

    init(_ notes: any NoteStore, _ seal: StorageSeal?) { (self.notes, self.seal) = (notes, seal) }

    package func keep(_ key: Bytes32, of node: NodeID) throws {
        let name = StorageSeal.name(of: key)
        // A corrupt copy does not match, so it is rewritten.
        if try self.key(name, of: node) == key { return }
        let held = try notes.all(.deposit, of: node.array)
            .filter { $0.name != node.array + name.array }
            .sorted { Self.order($0.value) < Self.order($1.value) }
        var writer = WireWriter()
        writer.u64((held.last.map { Self.order($0.value) } ?? 0) &+ 1)
        writer.append(seal?.seal(key.array) ?? key.array)
        try notes.keep(.deposit, node.array + name.array, value: writer.bytes)
        for one in held.dropFirst(Self.perNodeMax - 1) {
            try notes.keep(.deposit, one.name, value: nil)
        }
    }

    package func isKept(for node: NodeID) throws -> Bool {
        try !notes.all(.deposit, of: node.array).isEmpty
    }

    /// The servers that have a key in escrow here.
    package func wards() throws -> Set<NodeID> {
        Set(try notes.all(.deposit).compactMap { NodeID(Array($0.name.prefix(32))) })
    }

    /// A server's intact keys, the oldest first.
    package func keys(of node: NodeID) throws -> [Bytes32] {
        let held = try notes.all(.deposit, of: node.array)
        return try held.sorted { Self.order($0.value) < Self.order($1.value) }.compactMap { note in
            try Digest(Array(note.name.dropFirst(32))).flatMap { try key($0, of: node) }
        }
    }

    /// A server's key with the given hash; nil if it is absent or corrupt.
    package func key(_ name: Digest, of node: NodeID) throws -> Bytes32? {
        guard let value = try notes.all(.deposit, of: node.array + name.array).first?.value else {
            return nil
        }
        let bytes = Array(value.dropFirst(8))
        let key = Bytes32(seal.map { $0.open(bytes) ?? [] } ?? bytes)
        return key.flatMap { StorageSeal.name(of: $0) == name ? $0 : nil }
    }

    private static func order(_ value: [UInt8]) -> UInt64 {
        var reader = WireReader(value)
        return (try? reader.u64()) ?? 0
    }
}
