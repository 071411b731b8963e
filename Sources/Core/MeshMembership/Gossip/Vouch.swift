// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// A member's signed statement to its own site of whether it can reach a member of another site.
///
/// Members of other sites are not probed, so nodes without a WAN link rely on these statements.
package struct Vouch: Hashable, Sendable {
    package enum Status: UInt8, Sendable {
        /// The signer no longer has evidence that the subject is reachable.
        case unreachable = 0
        case reachable = 1
        /// The subject was reachable, but the last ping is unanswered.
        case silent = 2
    }

    /// The signer.
    package let node: NodeID
    /// A newer vouch replaces the signer's earlier one about the same subject.
    package let version: Presence.Version
    package let subject: NodeID
    package let status: Status
    package let signature: Signature

    private static let bodyByteCount = 81

    package init(
        key: SigningKey, mesh: MeshID, version: Presence.Version, subject: NodeID, _ status: Status
    ) {
        node = key.publicKey.node
        self.version = version
        self.subject = subject
        self.status = status
        let body = Self.body(node, version, subject: subject, status: status)
        signature = key.sign(body, for: .vouch, in: mesh)
    }

    private static func body(
        _ node: NodeID, _ version: Presence.Version, subject: NodeID, status: Status
    ) -> [UInt8] {
        var writer = WireWriter(reserving: bodyByteCount)
        writer.append(node)
        writer.u64(version.incarnation)
        writer.u64(version.counter)
        writer.append(subject)
        writer.u8(status.rawValue)
        return writer.bytes
    }

    package var encoded: [UInt8] {
        Self.body(node, version, subject: subject, status: status) + signature.bytes
    }

    /// Decodes the fields without verifying the signature; see `isAuthentic`.
    package init(from reader: inout WireReader) throws(WireError) {
        node = try reader.bytes32()
        version = Presence.Version(incarnation: try reader.u64(), counter: try reader.u64())
        subject = try reader.bytes32()
        guard let status = Status(rawValue: try reader.u8()) else { throw .invalid("vouch") }
        self.status = status
        signature = try reader.signature()
    }

    /// Whether the node itself signed this, for this mesh.
    package func isAuthentic(in mesh: MeshID) -> Bool {
        let body = Self.body(node, version, subject: subject, status: status)
        return VerifyingKey(node).verify(signature, of: body, for: .vouch, in: mesh)
    }
}
