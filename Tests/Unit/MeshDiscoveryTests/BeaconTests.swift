// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshDiscovery
import MeshTesting
import Testing

private let mesh: MeshID = TestMesh.bytes(1, 1)
private let key: Bytes32 = TestMesh.bytes(2, 2)

/// A beacon is the authenticated multicast datagram by which the nodes of a LAN find each other.
@Suite struct `A beacon` {
    private let beacon = Beacon(
        epoch: 1, node: TestMesh.bytes(3, 3), incarnation: Incarnation(7), port: 7374, counter: 9)

    @Test func `round-trips with the same mesh and key`() throws {
        #expect(
            try Beacon(
                decoding: beacon.encoded(mesh: mesh, key: key), mesh: mesh, key: { _ in key })
                == beacon)
        #expect(beacon.encoded(mesh: mesh, key: key).count <= Beacon.byteCountMax)
    }

    /// A beacon begins with the magic bytes "MSHB", followed by the format version, which is 1.
    @Test(arguments: [
        ([UInt8](), BeaconRefusal.malformed), ([1], .malformed),
        ([UInt8](repeating: 0, count: 300), .tooLong), ([UInt8](repeating: 7, count: 84), .foreign),
        (Array("MSHB".utf8) + [1, 0], .malformed),
        (Array("MSHB".utf8) + [2, 0, 0, 0], .unknownVersion),
    ])
    func `is dropped if it has the wrong format`(bytes: [UInt8], refusal: BeaconRefusal) {
        #expect(throws: refusal) { try Beacon(decoding: bytes, mesh: mesh, key: { _ in key }) }
    }

    @Test func `is dropped if it has another mesh ID or another key`() {
        #expect(throws: BeaconRefusal.foreign) {
            try Beacon(
                decoding: beacon.encoded(mesh: TestMesh.bytes(4, 4), key: key), mesh: mesh,
                key: { _ in key }
            )
        }
        #expect(throws: BeaconRefusal.notAuthentic) {
            try Beacon(
                decoding: beacon.encoded(mesh: mesh, key: TestMesh.bytes(4, 4)), mesh: mesh,
                key: { _ in key })
        }
    }

    @Test func `is dropped when any byte of it is changed, or one is added`() {
        let bytes = beacon.encoded(mesh: mesh, key: key)
        for index in bytes.indices {
            var changed = bytes
            changed[index] ^= 1
            #expect(throws: BeaconRefusal.self) {
                try Beacon(decoding: changed, mesh: mesh, key: { _ in key })
            }
        }
        #expect(throws: BeaconRefusal.malformed) {
            try Beacon(decoding: bytes + [0], mesh: mesh, key: { _ in key })
        }
    }

    @Test func `with port 0 is dropped`() {
        let zero = Beacon(
            epoch: 1, node: TestMesh.bytes(1, 1), incarnation: Incarnation(1), port: 0, counter: 0)
        #expect(throws: BeaconRefusal.malformed) {
            try Beacon(decoding: zero.encoded(mesh: mesh, key: key), mesh: mesh, key: { _ in key })
        }
    }
}
