// SPDX-License-Identifier: Apache-2.0

internal import Logging
package import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshIdentity
internal import MeshRuntime
internal import MeshStore
package import MeshTrust

/// Handles servers that wait for an operator to approve them, or to release their storage key.
///
/// Every method may read the database.
package struct EnrolmentService: Sendable {
    let store: StoreReader
    let engine: EngineHandle
    let logger: Logger

    /// The unapproved servers that have contacted this one.
    package func waiting() async -> [EnrolmentView] {
        let snapshot = await engine.snapshot()
        return snapshot.unapproved.map { server in
            EnrolmentView(
                certificate: Hex.encode(server.certificate.encoded), remote: server.remote,
                sinceSeconds: snapshot.at.since(server.since).seconds,
                lastHeardSeconds: snapshot.at.since(server.lastHeard).seconds)
        }
    }

    /// Accepts an approved certificate. Its server receives it the next time that it connects.
    ///
    /// - Returns: whether the certificate is new here.
    package func approve(_ encoded: [UInt8]) throws -> Bool {
        let certificate: Certificate
        do throws(TrustError) {
            certificate = try Certificate(decoding: encoded, root: store.identity.root)
        } catch { throw MeshError(.approvalRefused, "\(error)") }
        guard certificate.approval != nil else {
            throw MeshError(.approvalRefused, "the server's ticket does not require approval")
        }
        guard !store.revoked.contains(certificate) else {
            throw MeshError(
                .approvalRefused, "the server or its ticket is revoked; issue a new ticket")
        }
        let isNew = try !store.certificates.all(of: certificate.node).contains(certificate)
        engine.post(try .admitting(certificate, to: store))
        return isNew
    }

    /// Every certificate that this node has seen, including those of retired keys.
    package func allCertificates() throws -> AllCertificatesView {
        AllCertificatesView(
            certificates: try store.certificates.allIncludingRetired().map {
                Hex.encode($0.encoded)
            })
    }

    package func certificates(of server: Certificate) throws -> CertificatesView {
        CertificatesView(
            node: server.ticket.node, id: server.node.description, site: server.ticket.site,
            certificates: try store.certificates.all(of: server.node).map { Hex.encode($0.encoded) }
        )
    }

    /// Lets a locked server fetch its escrowed key from this one, once, within 15 minutes.
    ///
    /// - Parameter host: where its request comes from; required if there are several.
    package func unlock(_ server: Certificate, from host: String?) async throws -> UnlockView {
        let name = server.ticket.node
        guard try store.escrowedKeys.hasKey(for: server.node) else {
            throw MeshError(.notFound, "this server holds no key of \(name); try another one")
        }
        let hosts = await engine.snapshot().locked.filter { $0.certificate.node == server.node }
            .map(\.host)
        guard let chosen = host ?? hosts.first, hosts.contains(chosen) else {
            let origin = host.map { " from \($0)" } ?? ""
            throw MeshError(
                .notFound,
                "\(name) has not asked for its key here\(origin) in the last 15 minutes; if its site is offline, use --challenge"
            )
        }
        guard host != nil || hosts.count == 1 else {
            throw MeshError(
                .ambiguous,
                "\(name) asks for its key from \(hosts.joined(separator: " and ")), so one of them is a copy; find out which is real and pass --from HOST"
            )
        }
        engine.post(.unlock(server.node, host: chosen))
        return UnlockView(
            node: name, site: server.ticket.site, id: server.node.description, host: chosen,
            holdsSeconds: EscrowState.timeout.seconds)
    }

    /// Derives the one-time code for a locked server's challenge from its escrowed key.
    package func unlockCode(for server: Certificate, challenge text: String) throws
        -> UnlockCodeBody
    {
        let name: String = server.ticket.fullName
        guard !store.revoked.contains(server) else {
            throw MeshError(.unlockRefused, "\(name) was revoked, so it gets no code")
        }
        guard try store.peers.departures()[server.node] == nil else {
            throw MeshError(.unlockRefused, "\(name) has left the mesh, so it gets no code")
        }
        let challenge: UnlockChallenge
        do throws(DigitGroups.Typo) { challenge = try UnlockChallenge(parsing: text) } catch {
            throw MeshError(.unlockRefused, "the challenge is mistyped: \(error)")
        }
        let keys: [Bytes32] = try store.escrowedKeys.keys(of: server.node)
        guard !keys.isEmpty else {
            throw MeshError(.notFound, "this server holds no key of \(name); try another one")
        }
        guard let key = keys.first(where: { challenge.belongs(to: server.node, key: $0) }) else {
            throw MeshError(
                .unlockRefused,
                "this is not a challenge of \(name); check the digits and the name, and whether the server was replaced"
            )
        }
        logger.log(
            .unlockCodeIssued, "Issued a one-time unlock code",
            metadata: ["server": "\(name)", "challenge": "\(challenge)"])
        return UnlockCodeBody(code: challenge.code(of: server.node, key: key).digits)
    }
}
