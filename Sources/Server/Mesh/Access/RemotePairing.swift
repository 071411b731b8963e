// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Lets the centre create a pairing link at a server of another site.
///
/// The centre draws the code and sends only its hash, so no replicated record holds the secret.
package struct RemotePairing: Sendable {
    package typealias Handler =
        @Sendable (PairingRequest, _ codeHash: [UInt8]) throws -> PairingOffer

    private struct Arguments: Codable {
        let request: PairingRequest
        let codeHash: Data
    }

    private let fleet: FleetService
    private var store: StoreReader { fleet.writer.reader }

    package init(_ fleet: FleetService) { self.fleet = fleet }

    package func isRemote(_ site: String) -> Bool {
        site != store.site && site != store.defaultSite
    }

    /// Tries the site's running servers in turn, because a phone may not reach all of them.
    package func offer(_ request: PairingRequest, codeHash: [UInt8], at site: String) async throws
        -> PairingOffer
    {
        guard Inquiries.maySend(store.identity.certificate) else {
            throw MeshError(
                .forbidden, "only a central server can pair at other sites; run this there")
        }
        guard request.url == nil else {
            throw MeshError(.badHost, "another site chooses the address itself, from its http.urls")
        }
        let servers: [RightsDirectory.Server] = store.rights.directory.servers(of: site)
        if servers.isEmpty { throw MeshError(.notFound, "no site '\(site)' is known here") }
        var failure: any Error = MeshError(.unanswered, "\(site) is offline")
        let inquiry: Inquiry = try Inquiry(
            .pairing, arguments: Arguments(request: request, codeHash: Data(codeHash)))
        for server in servers where server.state == .alive {
            guard let target = try store.certificates.latest(of: server.node) else { continue }
            // A server that responds too late may hold the hash, so the code goes to no other.
            do {
                let reply: RemoteInquiries.Reply = try await fleet.inquiries.ask(
                    inquiry, of: target)
                if reply.status == 200 {
                    return try MeshJSON.decode(PairingOffer.self, from: Data(reply.body))
                }
                // The other server may be newer, and use a code that `MeshError` cannot hold.
                var problem: Problem = try MeshJSON.decode(Problem.self, from: Data(reply.body))
                problem.detail = "\(target.ticket.fullName): \(problem.detail)"
                failure = problem
                if problem.code != ErrorCode.badHost.rawValue { break }
            } catch let error as MeshError where error.code != .unanswered {
                failure = error
            }
        }
        throw failure
    }

    package func serve(by handler: Handler?) {
        fleet.inquiryState.pairing.withLock { $0 = handler }
    }

    func reply(to inquiry: Inquiry) throws -> PairingOffer {
        guard let handler = fleet.inquiryState.pairing.withLock({ $0 }) else {
            throw MeshError(.badHost, "a phone cannot reach this server: it serves no HTTP")
        }
        let arguments: Arguments = try inquiry.decodeArguments()
        return try handler(arguments.request, Array(arguments.codeHash))
    }
}
