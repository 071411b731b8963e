// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// What a member tells its own site of a member of another, of which it knows at first hand.
/// Signed, so that nobody can vouch in its name.
package struct Vouch: Hashable, Sendable {
    /// How the subject is.
    package enum Word: UInt8, Sendable {
        /// Who vouches does not know any more that it is there.
        case gone = 0
        /// It is there.
        case there = 1
        /// It was, and leaves the last question unanswered.
        case silent = 2
    }

    /// Who vouches.
    package let node: NodeID
    /// Which of its vouches this is: the newer one about a subject holds.
    package let version: Presence.Version
    /// For whom.
    package let subject: NodeID
    /// How that is.
    package let word: Word
    /// The signature of who vouches.
    package let signature: Signature

    private static let bodyByteCount = 81

    /// Vouches for the node that holds `key`.
    package init(
        key: SigningKey, mesh: MeshID, version: Presence.Version, subject: NodeID, _ word: Word
    ) {
        node = key.publicKey.node
        self.version = version
        self.subject = subject
        self.word = word
        let body = Self.body(node, version, subject: subject, word: word)
        signature = key.sign(body, for: .vouch, in: mesh)
    }

    private static func body(
        _ node: NodeID, _ version: Presence.Version, subject: NodeID, word: Word
    ) -> [UInt8] {
        var writer = WireWriter(reserving: bodyByteCount)
        writer.append(node)
        writer.u64(version.incarnation)
        writer.u64(version.counter)
        writer.append(subject)
        writer.u8(word.rawValue)
        return writer.bytes
    }

    /// The signed fields, then the signature.
    package var encoded: [UInt8] {
        Self.body(node, version, subject: subject, word: word) + signature.bytes
    }

    /// Reads the fields; `isAuthentic` says whether the node said them.
    package init(from reader: inout WireReader) throws(WireError) {
        node = try reader.bytes32()
        version = Presence.Version(incarnation: try reader.u64(), counter: try reader.u64())
        subject = try reader.bytes32()
        guard let word = Word(rawValue: try reader.u8()) else { throw .invalid("vouch") }
        self.word = word
        signature = try reader.signature()
    }

    /// Whether the node itself signed this, for this mesh.
    package func isAuthentic(in mesh: MeshID) -> Bool {
        let body = Self.body(node, version, subject: subject, word: word)
        return VerifyingKey(node).verify(signature, of: body, for: .vouch, in: mesh)
    }
}
