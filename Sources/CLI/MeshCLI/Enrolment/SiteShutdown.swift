// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshCore
import MeshCrypto

/// Makes the running servers of a site leave the mesh, one at a time.
///
/// A server leaves only once a peer that stays is proven to hold all its records. For the last
/// server of a site, that peer can only be the centre.
struct SiteShutdown {
    /// A handover takes up to 15 s, and the news of it may have to cross a slow WAN.
    private static let timeout: Duration = .seconds(40)

    let site: String
    let client: NodeClient

    /// The servers that have neither left nor been revoked.
    func members() async throws -> [PeerView] {
        let known: [PeerView] = try await client.peers(site: site).peers.filter { $0.site == site }
        guard !known.isEmpty else {
            throw Failure("site '\(site)' has no servers (run: meshctl sites --all)", code: 4)
        }
        return known.filter(\.state.isMember)
    }

    /// Throws unless the site has no members afterwards.
    func run(_ servers: [PeerView], folder: KeyDirectory, consent: Consent) async throws {
        try review(servers)
        let (key, mesh) = try folder.revokeKey()
        for server in servers {
            Console.line(
                "\(site)/\(server.node): running; it will hand over its records and stop for good")
        }
        try consent.require(["\(site) will have no servers"], naming: site)
        // The gateway goes last, because it relays the orders and the records of the others.
        let isRelayed: (PeerView) -> Bool = { $0.path.hasPrefix("via") }
        for server in servers.filter(isRelayed) + servers.filter({ !isRelayed($0) }) {
            let signature: Signature = key.sign(Array(server.id.utf8), for: .departure, in: mesh)
            try await dismiss(server, signature: Hex.encode(signature.bytes))
        }
        if let server = try await members().first {
            throw waiting(for: server, "it has joined meanwhile")
        }
    }

    private func review(_ servers: [PeerView]) throws {
        if let server = servers.first(where: { $0.role == "central" }) {
            throw Failure(
                "\(site)/\(server.node) is central, so nothing was done; run 'meshctl leave' on it first, so that it hands off its data, or 'meshctl revoke' if it is gone for good"
            )
        }
        guard !servers.contains(where: { $0.state == .own }) else {
            throw Failure("the connected server belongs to \(site); run this against the centre")
        }
        // If its neighbours left first, a repetition of the command would revoke this server.
        if let server = servers.first(where: { $0.state != .alive }) {
            let name: String = "\(site)/\(server.node)"
            throw Failure(
                "\(name) is unreachable and may hold unsent records, so nothing was done; start it, or if it is gone for good, run: meshctl revoke \(name) --reason '\(siteClosureReason)'",
                code: 2)
        }
    }

    private func dismiss(_ server: PeerView, signature: String) async throws {
        do {
            try await client.dismiss(server.id, signature: signature)
        } catch let problem as Problem where problem.code == ErrorCode.unanswered.rawValue {
            throw waiting(for: server, problem.detail)
        }
        let deadline: ContinuousClock.Instant = .now + Self.timeout
        while try await members().contains(where: { $0.id == server.id }) {
            guard ContinuousClock.now < deadline else {
                throw waiting(
                    for: server,
                    "it has not confirmed that it left (run: meshctl ask \(site)/\(server.node) logs)"
                )
            }
            try await Task.sleep(for: .milliseconds(500))
        }
        Console.line("\(site)/\(server.node): left")
    }

    private func waiting(for server: PeerView, _ reason: String) -> Failure {
        Failure(
            "\(site) is not closed; waiting for \(site)/\(server.node): \(reason)\nrepeat this command only while \(site) is reachable, or it revokes the remaining servers",
            code: 2)
    }
}
