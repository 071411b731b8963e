// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshTrust

/// A stand-in author that signs one server's records again when they are migrated from schema 4.
///
/// A server holds other servers' records but not their keys. This key is derived from the
/// operator's keys instead, so every server converts a record to the same commit.
struct ArchiveIdentity {
    private static let suffix = ".schema4"

    let key: SigningKey
    private let keys: Schema4Migration.Keys

    var node: NodeID { key.publicKey.node }

    init(of original: NodeID, keys: Schema4Migration.Keys) {
        self.keys = keys
        let material = Blake2b.hash(keys.enrol.seed.array + keys.revoke.seed.array + original.array)
        key = SigningKey(seed: Blake2b.derive(material.bytes, id: 1, context: "MESHarch"))
    }

    /// A certificate with the original's write grants and an unusable link key. It has no read
    /// grants, so servers treat it as a member that has left.
    func certificate(replacing original: Ticket) -> Certificate {
        let mesh = keys.root.meshID
        let hash = Blake2b.hash(node.array + original.body)
        let name = String(original.node.prefix(Name.byteCountMax - Self.suffix.count))
        // The serial keeps the original's 6-byte timestamp, and derives its other 10 bytes.
        let ticket = Ticket(
            key: key.publicKey.id, serial: Array(original.serial.prefix(6) + hash.array.prefix(10)),
            site: original.site, node: name + Self.suffix, isCentral: original.isCentral,
            groups: original.groups, grants: original.grants.filter { $0.verb != .read })
        return Certificate(
            node: key, linkKey: hash.bytes, ticket: ticket, enrolKey: keys.enrol.publicKey.id,
            enrolSignature: keys.enrol.sign(ticket.body, for: .ticket, in: mesh), ticketKey: key,
            mesh: mesh)
    }
}
