// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// The centre draws the code and sends only its hash, so no replicated record holds the secret.
struct PairingArguments: Codable {
    let request: PairingRequest
    let codeHash: Data
}

extension RemoteInquiries {
    /// Creates a pairing link at a server of another site. It tries the site's running servers in
    /// turn, because a phone may not reach all of them.
    package func offerPairing(_ request: PairingRequest, codeHash: [UInt8], at site: String)
        async throws -> PairingOffer
    {
        try Inquiries.requireCentre(store, "can pair at other sites")
        guard request.url == nil else {
            throw MeshError(.badHost, "another site chooses the address itself, from its http.urls")
        }
        let servers: [RightsDirectory.Server] = store.rights.directory.servers(of: site)
        if servers.isEmpty { throw MeshError(.notFound, "no site '\(site)' is known here") }
        var failure: any Error = MeshError(.unanswered, "\(site) is offline")
        let inquiry = try Inquiry(
            .pairing, arguments: PairingArguments(request: request, codeHash: Data(codeHash)))
        for server in servers where server.state == .alive {
            guard let target = try store.certificates.latest(of: server.node) else { continue }
            // A server that responds too late may hold the hash, so the code goes to no other.
            do {
                let reply: Reply = try await ask(inquiry, of: target)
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
}
