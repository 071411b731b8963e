// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// A member's signed statement of its own status, the equivalent of SWIM's alive message.
///
/// Because of the signature, no other node can announce that the member is alive or has left.
package struct Presence: Hashable, Sendable {
    package enum Status: UInt8, Sendable {
        case alive = 0
        /// It shut down gracefully, and is expected to return.
        case stopped = 1
        /// It has left the mesh permanently. Only a newer presence reverses that.
        case left = 2
    }

    package struct Version: Hashable, Comparable, Sendable {
        /// Increases each time the node's process starts.
        package let incarnation: UInt64
        /// The node increments this for each statement, for example to refute a suspicion.
        package let counter: UInt64

        package init(incarnation: UInt64, counter: UInt64) {
            self.incarnation = incarnation
            self.counter = counter
        }

        /// The counter stops at `.max`. Peers cannot force that, as only this node signs it.
        var next: Version {
            Version(incarnation: incarnation, counter: counter == .max ? .max : counter + 1)
        }

        /// A version well ahead, for superseding a clone of this node. With a step of one, both
        /// could sign identical presences, and neither would notice the other.
        var skippingAhead: Version {
            // Bounded: `min` leaves room for the 64 that is added.
            Version(incarnation: incarnation, counter: min(counter, .max - 64) + 64)
        }

        package static func < (lhs: Version, rhs: Version) -> Bool {
            lhs.incarnation != rhs.incarnation
                ? lhs.incarnation < rhs.incarnation : lhs.counter < rhs.counter
        }
    }

    /// The state of the member's own connectivity to other sites.
    package enum WAN: UInt8, Sendable {
        /// It has tried to reach another site, and failed.
        case broken = 0
        /// It has had no reason to try, or reaches the centre only through another site.
        case untried = 1
        /// It holds a link with another site.
        case linked = 2
    }

    package let node: NodeID
    package let version: Version
    package let status: Status
    package let wan: WAN
    /// Its priority in the site's gateway election. The highest wins.
    package let priority: UInt8
    /// The port on which it listens, for both TCP and UDP.
    package let port: UInt16
    package let signature: Signature

    private static let bodyByteCount = 53

    package init(
        key: SigningKey, mesh: MeshID, version: Version, status: Status, wan: WAN,
        priority: UInt8, port: UInt16
    ) {
        node = key.publicKey.node
        self.version = version
        self.status = status
        self.wan = wan
        self.priority = priority
        self.port = port
        let body = Self.body(
            node, version, status: status, wan: wan, priority: priority, port: port)
        signature = key.sign(body, for: .presence, in: mesh)
    }

    private static func body(
        _ node: NodeID, _ version: Version, status: Status, wan: WAN, priority: UInt8,
        port: UInt16
    ) -> [UInt8] {
        var writer = WireWriter(reserving: bodyByteCount)
        writer.append(node)
        writer.u64(version.incarnation)
        writer.u64(version.counter)
        writer.u8(status.rawValue)
        writer.u8(wan.rawValue)
        writer.u8(priority)
        writer.u16(port)
        return writer.bytes
    }

    package var encoded: [UInt8] {
        Self.body(node, version, status: status, wan: wan, priority: priority, port: port)
            + signature.bytes
    }

    /// Decodes the fields without verifying the signature; see `isAuthentic`.
    package init(from reader: inout WireReader) throws(WireError) {
        node = try reader.bytes32()
        version = Version(incarnation: try reader.u64(), counter: try reader.u64())
        guard let status = Status(rawValue: try reader.u8()) else { throw .invalid("status") }
        self.status = status
        guard let wan = WAN(rawValue: try reader.u8()) else { throw .invalid("wan") }
        self.wan = wan
        priority = try reader.u8()
        port = try reader.u16()
        guard port > 0 else { throw .invalid("port") }
        signature = try reader.signature()
    }

    package func isAuthentic(in mesh: MeshID) -> Bool {
        let body = Self.body(
            node, version, status: status, wan: wan, priority: priority, port: port)
        return VerifyingKey(node).verify(signature, of: body, for: .presence, in: mesh)
    }
}
