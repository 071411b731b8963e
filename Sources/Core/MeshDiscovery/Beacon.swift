// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// The multicast datagram by which the nodes of a network segment discover each other.
///
/// It is authenticated with a key derived from the mesh secret. A receiver never replies by UDP: it
/// only makes a rate-limited dial to the source address. `BeaconFormat` specifies the layout.
package struct Beacon: Hashable, Sendable {
    package static let magic: [UInt8] = Array("MSHB".utf8)
    package static let version: UInt8 = 1
    /// Longer datagrams are dropped without being parsed.
    package static let byteCountMax = 256
    private static let tagByteCount = 16

    /// The version of the mesh secret that authenticates the beacon.
    package let epoch: UInt32
    package let node: NodeID
    package let incarnation: Incarnation
    /// The TCP port on which the sender listens.
    package let port: UInt16
    /// Counts the sender's beacons since its start.
    package let counter: UInt64

    package init(
        epoch: UInt32, node: NodeID, incarnation: Incarnation, port: UInt16, counter: UInt64
    ) {
        self.epoch = epoch
        self.node = node
        self.incarnation = incarnation
        self.port = port
        self.counter = counter
    }

    /// Encodes the fields, followed by a 16-byte keyed BLAKE2b of the mesh ID and the fields.
    package func encoded(mesh: MeshID, key: Bytes32) -> [UInt8] {
        var writer = WireWriter(reserving: 96)
        writer.append(Self.magic)
        writer.u8(Self.version)
        writer.u8(0)
        writer.append(Self.meshTag(mesh))
        writer.u32(epoch)
        writer.append(node)
        writer.u64(incarnation.value)
        writer.u16(port)
        writer.u64(counter)
        writer.append(Self.tag(writer.bytes, mesh: mesh, key: key))
        return writer.bytes
    }

    private static func meshTag(_ mesh: MeshID) -> [UInt8] { Array(mesh.array.prefix(8)) }

    private static func tag(_ bytes: [UInt8], mesh: MeshID, key: Bytes32) -> [UInt8] {
        Blake2b.keyed(mesh.array + bytes, key: key.array, count: tagByteCount)
    }

    /// Decodes and authenticates a datagram.
    ///
    /// - Parameter key: returns the key of an epoch, or nil if the epoch is unknown.
    package init(
        decoding datagram: [UInt8], mesh: MeshID, key: (_ epoch: UInt32) -> Bytes32?
    ) throws(BeaconRefusal) {
        guard datagram.count <= Self.byteCountMax else { throw .tooLong }
        var reader = WireReader(datagram)
        func read<T>(_ field: (inout WireReader) throws -> T) throws(BeaconRefusal) -> T {
            do { return try field(&reader) } catch { throw .malformed }
        }
        guard try read({ try $0.take(4) }) == Self.magic else { throw .foreign }
        guard try read({ try $0.take(2) }) == [Self.version, 0] else { throw .unknownVersion }
        guard try read({ try $0.take(8) }) == Self.meshTag(mesh) else { throw .foreign }
        (epoch, node, incarnation, port, counter) = try read {
            try ($0.u32(), $0.bytes32(), Incarnation($0.u64()), $0.u16(), $0.u64())
        }
        let body = Array(datagram[..<reader.offset])
        let tag = try read { try $0.take(Self.tagByteCount) }
        try read { try $0.finish() }
        guard let key = key(epoch) else { throw .unknownEpoch }
        guard Sodium.equal(tag, Self.tag(body, mesh: mesh, key: key)) else { throw .notAuthentic }
        guard port != 0 else { throw .malformed }
    }
}

/// Why a datagram was dropped. Each reason has a counter, and the sender is not notified.
package enum BeaconRefusal: String, Error, CaseIterable, Sendable {
    case tooLong = "too_long"
    /// It belongs to another mesh, or is not a beacon.
    case foreign
    case unknownVersion = "unknown_version"
    /// It is truncated, has trailing bytes, or names port 0.
    case malformed
    /// This node lacks that version of the mesh secret. The sender will dial when it receives this
    /// node's beacon.
    case unknownEpoch = "unknown_epoch"
    /// The authentication tag is wrong: the secret differs, or the bytes were modified.
    case notAuthentic = "not_authentic"
    /// It is this node's own beacon, looped back.
    case own
    /// Its source must not be dialled: it is multicast, broadcast, or not on a local segment.
    case badSource = "bad_source"
    /// The rate limit for received beacons was exceeded.
    case overBudget = "over_budget"
}
