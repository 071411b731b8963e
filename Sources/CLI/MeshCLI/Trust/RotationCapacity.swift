// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshTrust

/// Checks that all servers can read a key rotation's allowlist: the list of documents whose
/// signature by the retired key remains valid. Old versions accept fewer entries.
struct RotationCapacity {
    private static let legacyVersions: Set<String> = ["0.1.0", "0.2.0"]

    /// The number of documents on the new allowlist.
    let count: Int
    let root: RootDocument

    /// Lists the servers that would be cut off, and throws if there are any, unless forced.
    func check(at client: NodeClient, isForced: Bool) async throws {
        guard count <= Allowlist.countMax else {
            throw Failure(
                "\(count) documents would remain valid, but the limit is \(Allowlist.countMax); leave some out with --exclude"
            )
        }
        // If the current allowlist is already too long for old servers, they are cut off anyway.
        guard count > Allowlist.legacyCountMax, root.allowlist.count <= Allowlist.legacyCountMax
        else {
            return
        }
        let cause: String =
            "this rotation keeps \(count) documents, and releases before 0.3.0 can read only \(Allowlist.legacyCountMax)"
        let status: StatusView = try await client.status()
        guard !Self.legacyVersions.contains(status.version) else {
            throw Failure("\(cause); nothing was done. Upgrade the connected server first")
        }
        guard status.role == "central" || isForced else {
            throw Failure(
                "\(cause); nothing was done. Only a central server knows every server's version, so run this there, or pass --force"
            )
        }
        let outdated: [String]
        do {
            outdated = try await Self.outdatedServers(PartitionClients(client)) {
                Self.legacyVersions.contains($0)
            }
        } catch  where isForced {
            let reason: String = Failure.message(of: error)
            return Console.line("! \(cause), but their servers cannot be listed: \(reason)")
        }
        guard !outdated.isEmpty else { return }
        Console.line("! servers that cannot link until they run 0.3.0 or later:")
        for line in outdated { Console.line("  \(line)") }
        guard isForced else {
            throw Failure(
                "\(cause); nothing was done. Upgrade the \(Console.count(outdated.count, "server")) listed above, or pass --force if they can wait or are being expelled"
            )
        }
    }

    /// The members that no shard knows to be upgraded.
    static func outdatedServers(_ partitions: PartitionClients, isOld: (String) -> Bool)
        async throws -> [String]
    {
        var peers: [PeerView] = []
        for client in partitions.all { peers += try await client.peers().peers }
        return Dictionary(grouping: peers, by: \.id).values.compactMap { views -> String? in
            let versions: [String] = views.compactMap(\.version)
            guard let peer = views.first, versions.allSatisfy(isOld),
                views.allSatisfy({ $0.state.isMember })
            else { return nil }
            return "\(peer.site)/\(peer.node)  \(versions.max() ?? "release unknown")"
        }.sorted()
    }
}
