// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshCore
internal import MeshCrypto
internal import MeshTrust

/// The centre's order that a site presents a public certificate, or none.
///
/// A random secret encrypts the private key, and each server has a slot with that secret, sealed to
/// its link key. The article `SiteRecords` specifies the format.
struct PublicCertificateOrder: Codable, Sendable {
    /// Sealed boxes by the hexadecimal ID of the server that can open them.
    typealias Slots = [String: Data]

    var id: String = Hex.encode(Sodium.random(16))
    /// Nil removes the certificate.
    var chain: Data?
    var box: Data?
    var slots: Slots = [:]
    /// The ticket serials of the site's former servers. A member may receive the order before it
    /// hears of their revocation.
    var excluded: [Data] = []

    static func installing(
        chain: [UInt8], key: [UInt8], on members: [Certificate], excluding former: [Certificate]
    ) -> PublicCertificateOrder {
        let secret: Bytes32 = Blake2b.hash(Sodium.random(32)).bytes
        var order = PublicCertificateOrder(
            chain: Data(chain), box: Data(StorageCipher(secret).encrypt(key)))
        order.slots = order.sharing(secret, with: members, keeping: [:])
        order.excluded = former.map { Data($0.ticket.serial) }
        return order
    }

    /// Decrypts the private key with the first of `candidates` that has the right secret.
    func open(_ candidates: [Data], with linkKey: AgreementKey) -> (secret: Bytes32, key: [UInt8])?
    {
        for slot in candidates {
            guard let box, let opened: [UInt8] = linkKey.open(sealed: Array(slot)),
                let secret = Bytes32(opened),
                let key: [UInt8] = StorageCipher(secret).decrypt(Array(box))
            else { continue }
            return (secret, key)
        }
        return nil
    }

    /// Slots for the members that have none in the order. Those in `earlier` are not sealed again.
    func sharing(_ secret: Bytes32, with members: [Certificate], keeping earlier: Slots) -> Slots {
        var shared: Slots = [:]
        for member in members where !excluded.contains(Data(member.ticket.serial)) {
            let name: String = member.node.description
            guard slots[name] == nil else { continue }
            shared[name] =
                earlier[name]
                ?? AgreementKey.seal(secret.array, to: member.linkKey).map { Data($0) }
        }
        return shared
    }
}

/// Why a server does not present its site's public certificate.
package enum PublicCertificateFault: String, Codable, Sendable {
    case noKey = "no_key"
    case noTLS = "no_tls"
    case invalid

    package var reason: String {
        switch self {
        case .noKey: "no server of the site has passed the key on to it"
        case .noTLS: "it does not serve TLS"
        case .invalid: "it cannot read or load the certificate; see its log"
        }
    }
}

/// What a server has done with an order, and the slots that it adds for servers that joined later.
struct PublicCertificateReceipt: Codable, Equatable, Sendable {
    let order: String
    let fault: PublicCertificateFault?
    let slots: PublicCertificateOrder.Slots
}
