// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshCore
import MeshTrust

/// A client for each shard of the centre, or just the given client if the centre is not sharded.
///
/// A shard, which the API calls a partition, serves a hash range of sites. A server that merges the
/// shards' responses waits only seconds for each, and may omit one. Requests through these clients
/// take as long as their data needs, and fail if their shard does not respond.
struct PartitionClients {
    let all: [NodeClient]
    /// The client for what the connected server itself holds.
    let home: NodeClient
    let status: StatusView
    let uncovered: [MissingRange]
    private let views: [PartitionView]

    init(_ client: NodeClient) async throws {
        try await self.init(allowingGaps: client)
        if let range = uncovered.first?.range {
            throw Failure("no partition covers the sites in \(range) (run: meshctl partition list)")
        }
    }

    init(allowingGaps client: NodeClient) async throws {
        let status: StatusView = try await client.status()
        self.status = status
        guard status.role == "central", status.centre != nil else {
            (all, home, uncovered, views) = ([client], client, [], [])
            return
        }
        let view: PartitionsView = try await client.partitions()
        uncovered = view.uncovered.map {
            MissingRange(range: $0, partition: nil, reason: "uncovered")
        }
        views = view.partitions.sorted { $0.state != "filling" && $1.state == "filling" }
        all = views.map { client.selecting(shard: $0.partition) }
        home = client.selecting(shard: status.site)
    }

    /// Visits the shards that respond. A range's owner comes before those that are still copying
    /// it.
    ///
    /// - Returns: the ranges that were left out.
    func forEachReachable(_ visit: (NodeClient, SiteRange) async throws -> Void) async throws
        -> [MissingRange]
    {
        var missing: [MissingRange] = uncovered
        for client in all {
            let view: PartitionView? = views.first { $0.partition == client.partition }
            let range: SiteRange = view.flatMap { SiteRange($0.range) } ?? .all
            do { try await visit(client, range) } catch let problem as Problem
                where problem.code == ErrorCode.partitionUnavailable.rawValue
            {
                guard let name = client.partition else { throw problem }
                let reason: Substring = problem.detail.trimmingPrefix(
                    "partition \(name) is unavailable: ")
                missing.append(
                    MissingRange(range: "\(range)", partition: name, reason: String(reason)))
            }
        }
        return missing
    }

    /// The certificates that verify, including those of retired keys.
    func certificates(under root: RootDocument) async throws -> [Certificate] {
        let (certificates, missing) = try await reachableCertificates(under: root)
        if let gap = missing.first { throw Problem(.partitionUnavailable, gap.message) }
        return certificates
    }

    func reachableCertificates(under root: RootDocument) async throws
        -> (certificates: [Certificate], missing: [MissingRange])
    {
        var texts: Set<String> = []
        let missing: [MissingRange] = try await forEachReachable { client, _ in
            texts.formUnion(try await client.allCertificates().certificates)
        }
        let certificates: [Certificate] = texts.sorted().compactMap { Hex.decode($0) }
            .compactMap { try? Certificate(decoding: $0, root: root, waiving: .trustedKey) }
        return (certificates, missing)
    }
}
