// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCrypto
internal import MeshIdentity
internal import MeshTrust

/// The identity that a data directory received from a ticket.
public struct MeshEnrolment: Sendable {
    /// The name of the mesh.
    public let mesh: String
    /// The node's site.
    public let site: String
    /// The node's name.
    public let node: String
    /// If the ticket requires approval, the fingerprint that an operator passes to
    /// `meshctl approve`; otherwise nil.
    public let fingerprintToApprove: String?
}

extension MeshConfiguration {
    /// Creates the node's keys and certificate in the data directory. This needs no network.
    ///
    /// Destroy the ticket afterwards, because it can enrol another node under the same name.
    ///
    /// - Parameter ticket: the content of a file from `meshctl ticket create`.
    /// - Throws: `badBody` for an invalid ticket, `exists` if the directory has already joined, and
    ///   `storage` if it cannot be written.
    @discardableResult
    public func join(ticket: String) throws(MeshError) -> MeshEnrolment {
        do { try Sodium.start() } catch { throw MeshError(error) }
        let file: TicketFile
        do { file = try TicketFile(text: ticket) } catch {
            throw MeshError(.badBody, "the ticket is not valid: \(error)")
        }
        guard !directory.isJoined else {
            throw MeshError(
                .exists, "\(dataDirectory) has already joined a mesh; use a new directory")
        }
        do {
            let certificate = try directory.join(file)
            return MeshEnrolment(
                mesh: file.root.name, site: file.ticket.site, node: file.ticket.node,
                fingerprintToApprove: certificate.isApproved ? nil : "\(certificate.fingerprint)")
        } catch { throw MeshError(.storage, "cannot join in \(dataDirectory): \(error)") }
    }
}
