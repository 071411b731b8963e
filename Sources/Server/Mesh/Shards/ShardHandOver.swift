// SPDX-License-Identifier: Apache-2.0

internal import MeshEngine
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// Lets a server of a sharded centre leave once other shards, its successors, together
/// hold all of its data.
///
/// Under load two servers' digests are hardly ever equal, so log lengths are compared instead. This
/// server stops taking writes and notes the lengths of its logs. It then waits until each scope has
/// a successor whose logs are at least that long. A shard is addressed by its site name.
struct ShardHandOver {
    /// The limit for each of the two waits. Both fit into the default timeout of `meshctl`.
    private static let timeout = Duration.seconds(20)
    private static let retryDelay = Duration.milliseconds(200)
    private static let itemsPerRequest = 256

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let engine: EngineHandle
    let service: ShardService
    private var clock: any NodeClock { service.sources.clock }

    /// - Returns: the names of the shards that took over.
    func run() async throws -> [String] {
        let candidates = try findCandidates()
        // The first pass runs while this server still serves sites and applications.
        try await transferMembers(to: try await awaitReplication(candidates))
        writer.refuseWrites(true)
        engine.post(.drain)
        // These two calls only wait until the engine and the writer have handled their queues.
        _ = await engine.snapshot()
        _ = try await writer.ingest([])
        let successors = try await awaitReplication(candidates)
        try await transferMembers(to: successors)
        return successors.map(\.site).sorted()
    }

    private func findCandidates() throws -> [ShardMap.Shard] {
        let candidates = service.map.shards.filter {
            $0.servers != [store.fleetConfig.certificate.node]
        }
        guard covers(candidates) else {
            throw RelayFailure(
                "no other central server covers all of the range \(range); start the new shards first (run: meshctl partition list)"
            )
        }
        return candidates
    }

    private var range: SiteRange { store.fleetConfig.certificate.ticket.servedRange ?? .all }

    private func covers(_ candidates: [ShardMap.Shard]) -> Bool {
        range.isCovered(by: candidates.map(\.range))
    }

    /// Waits until the successors hold everything that this server holds now.
    ///
    /// - Returns: the successors that responded. Together they cover this server's range of sites.
    private func awaitReplication(_ candidates: [ShardMap.Shard]) async throws
        -> [ShardMap.Shard]
    {
        let deadline: Duration = clock.uptime + Self.timeout
        var pending = try ScopeFrontiers.all(in: store)
        while true {
            let results = await service.each(of: Set(candidates.map(\.site))) { [pending] site in
                try await query(site, about: pending)
            }
            let replicated = Set(results.values.flatMap { (try? $0.get()) ?? [] })
            let reached = candidates.filter { (try? results[$0.site]?.get()) != nil }
            pending.removeAll { replicated.contains($0.scope) }
            if pending.isEmpty, covers(reached) {
                return reached.filter { $0.range.slots.overlaps(range.slots) }
            }
            guard clock.uptime < deadline else { throw Self.failure(pending, results) }
            try await clock.sleep(for: Self.retryDelay)
            // Stop waiting for records that compaction or a revocation has since removed here.
            let current = Dictionary(
                uniqueKeysWithValues: try ScopeFrontiers.all(in: store).map {
                    ($0.scope, $0.logs)
                })
            for index in pending.indices { pending[index].limit(to: current[pending[index].scope]) }
        }
    }

    private func query(_ site: String, about scopes: [ScopeFrontiers]) async throws -> [String] {
        var (replicated, rest) = ([String](), scopes[...])
        repeat {
            let part = Array(rest.prefix(Self.itemsPerRequest))
            replicated += try await service.request(.holdings, part, at: site) as [String]
            rest = rest.dropFirst(part.count)
        } while !rest.isEmpty
        return replicated
    }

    private static func failure(
        _ pending: [ScopeFrontiers], _ results: [String: Result<[String], any Error>]
    ) -> RelayFailure {
        for (site, result) in results.sorted(by: { $0.key < $1.key }) {
            if case .failure(let error) = result {
                return RelayFailure(
                    "shard \(site) cannot take over: \(RelayFailure(error)); try again once it is reachable (run: meshctl partition list)"
                )
            }
        }
        return RelayFailure(
            "the other shards still lack records of \(pending.count) scopes, such as \(pending.first?.scope ?? "-"); try again once they have filled (run: meshctl partition list)"
        )
    }

    /// Sends certificates and escrowed keys. Successors learn of absent servers only in this way.
    private func transferMembers(to successors: [ShardMap.Shard]) async throws {
        let known = try KnownNode.all(in: store)
        for successor in successors {
            var rest = known.filter {
                let ticket = $0.certificate.ticket
                return ticket.isCentral || successor.range.contains(site: ticket.site)
            }[...]
            while !rest.isEmpty {
                let part = try rest.prefix(Self.itemsPerRequest).map {
                    MemberRecord($0, keys: try store.escrowedKeys.keys(of: $0.certificate.node))
                }
                do {
                    let _: Int = try await service.request(.members, part, at: successor.site)
                } catch {
                    throw Self.failure([], [successor.site: .failure(error)])
                }
                rest = rest.dropFirst(part.count)
            }
        }
    }
}
