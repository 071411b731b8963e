// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshCore
import MeshCrypto
import MeshTrust

/// Refuses to split a shard of the centre while a replaced host could stall the split.
///
/// Suppose that host B replaces host A by enrolling under A's server name, with a newer ticket. If
/// B is later revoked, A regains the name, although A is offline (`left` or `away`). The new shards
/// would then count A as a member, and might wait for A.
struct ReinstatedServers {
    let folder: KeyDirectory
    let client: NodeClient

    /// Throws if the site has such a host. Only warns if the token may not fetch certificates,
    /// because a split needs only a read token.
    func requireNone(in site: String) async throws {
        try Sodium.start()
        do { try await check(site) } catch let problem as Problem where problem.status == 403 {
            Console.warn(
                "cannot check for replaced hosts of \(site): \(problem.detail); if the split does not end, revoke the hosts of \(site) that were replaced, which `meshctl peers` shows as left or away"
            )
        }
    }

    private func check(_ site: String) async throws {
        let peers: [PeerView] = try await client.quiet.peers().peers.filter { $0.site == site }
        var commands: [String] = []
        for hosts in Dictionary(grouping: peers, by: \.node).values {
            let revoked: [PeerView] = hosts.filter { $0.state == .revoked }
            let offline: [PeerView] = hosts.filter { $0.state == .left || $0.state == .away }
            guard !revoked.isEmpty, !offline.isEmpty, revoked.count + offline.count == hosts.count,
                try await newestTicketSerial(of: offline).lexicographicallyPrecedes(
                    newestTicketSerial(of: revoked))
            else { continue }
            commands += offline.map { "\n  # \($0.node)\n  meshctl revoke \($0.id)" }
        }
        guard commands.isEmpty else {
            throw Failure(
                "the new shards may wait for replaced hosts of \(site), whose replacement is revoked; revoke them at a server of \(site), with --erase if they wrote nothing:\(commands.sorted().joined())",
                code: 3)
        }
    }

    /// A serial begins with the ticket's creation time, so serials sort in the order of issue.
    private func newestTicketSerial(of hosts: [PeerView]) async throws -> [UInt8] {
        let root: RootDocument = try folder.root()
        var serials: [[UInt8]] = []
        for host in hosts {
            for text in try await client.certificates(host.id).certificates {
                let certificate = try Certificate(
                    decoding: Hex.decode(text) ?? [], root: root, waiving: .trustedKey)
                serials.append(certificate.ticket.serial)
            }
        }
        return serials.max { $0.lexicographicallyPrecedes($1) } ?? []
    }
}
