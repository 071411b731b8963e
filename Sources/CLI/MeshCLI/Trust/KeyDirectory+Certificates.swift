// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshCore
import MeshTrust

/// A command that signs does not trust the connected server. It accepts only what the mesh's keys
/// have signed, or what the operator has seen and confirmed. See the article `TrustDocuments`.
extension KeyDirectory {
    /// Fetches a server's certificates and verifies them against the directory's root document.
    ///
    /// - Throws: if the response is about a server other than `subject`.
    func certificates(
        of subject: String, from client: NodeClient
    ) async throws -> (newest: Certificate, all: [Certificate]) {
        let root = try root()
        let view = try await client.certificates(subject)
        var all: [Certificate] = []
        for text in view.certificates {
            guard let bytes = Hex.decode(text) else {
                throw Failure("the server returned a malformed certificate for '\(subject)'")
            }
            let certificate: Certificate
            do { certificate = try Certificate(decoding: bytes, root: root) } catch {
                throw Failure(
                    "the certificate that the server returned for '\(subject)' failed verification: \(error)"
                )
            }
            all.append(certificate)
            guard certificate.node == all[0].node else {
                throw Failure(
                    "the server returned certificates of two different servers; nothing was done")
            }
        }
        let newest = all.max { $0.ticket.serial.lexicographicallyPrecedes($1.ticket.serial) }
        guard let newest else {
            throw Failure("the server returned no certificate for '\(subject)'")
        }
        let ticket = newest.ticket
        let id = newest.node.description
        guard
            ticket.node == subject || "\(ticket.site)/\(ticket.node)" == subject
                || (subject.count >= 8 && id.hasPrefix(subject))
        else {
            throw Failure(
                "requested '\(subject)', but the server returned \(ticket.site)/\(ticket.node) (\(id)); nothing was done"
            )
        }
        return (newest, all)
    }
}
