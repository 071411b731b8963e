// SPDX-License-Identifier: Apache-2.0

internal import MeshStore
internal import MeshTrust

/// Describes a server whose certificate was left out when the key that enrols servers was rotated.
///
/// The store treats it as revoked, but it can be readmitted with the writes on its disk.
struct RotationExpulsion: CustomStringConvertible {
    /// The `reason` parameter of such a server's `revoked` health issue.
    static let reason: String = "left out of a key rotation"

    /// `SITE/NAME`.
    let server: String

    var message: String { "\(server) was \(Self.reason), so it cannot write or link" }

    var advice: String {
        "keep its data directory, which may hold the only copy of its writes; if it is yours, readmit it by running at the centre: meshctl keys rotate enrol --include \(server)"
    }

    /// This equals the line in the status, which `meshctl check` looks up by its beginning.
    var description: String { "\(message) (\(advice))" }

    static func hasRetiredCertificate(_ store: StoreReader) -> Bool {
        Certificate.isRetired(store.identity.certificate.encoded, root: store.identity.root)
    }

    /// Returns nil if this server is a member, or a revocation names it. May read the database.
    static func find(in store: StoreReader) -> RotationExpulsion? {
        let own: Certificate = store.identity.certificate
        guard store.revoked.contains(own), hasRetiredCertificate(store) else { return nil }
        // If the revocations are unreadable, the advice to keep the data is the safe one.
        let revocations: [Revocation] = (try? store.allRevocations()) ?? []
        guard !revocations.contains(where: { $0.applies(to: own) }) else { return nil }
        return RotationExpulsion(server: own.ticket.fullName)
    }
}

extension Revocation {
    func applies(to certificate: Certificate) -> Bool {
        node == certificate.node || serials.contains(certificate.ticket.serial)
    }
}
