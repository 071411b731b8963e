// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import MeshTrust

/// Merges the reports of the centre's shards on erasures, which permanently remove keys from all
/// servers. Each shard counts only the servers that report to it.
///
/// A missing shard fails the request: its sites must not look erased, or free of matches.
struct ErasureMerger: Sendable {
    let gather: ScatterGather

    private var shards: ShardService { gather.forwarder.resources.shards }
    private var erasures: ErasureService { gather.forwarder.resources.erasures }

    /// Collects the shards' items. An item about one site is taken only from that site's owner.
    private func items<View, Item>(
        of parts: [String: View], _ items: (View) -> [Item], scope: (Item) -> String
    ) -> [Item] {
        let map = shards.map
        return parts.sorted { $0.key < $1.key }.flatMap { shard, view in
            items(view).filter { item in
                guard let site = Scope(scope(item)).flatMap(erasures.soleSite) else {
                    return true
                }
                return map.ownedRange(of: site).owner == shard
            }
        }
    }

    func preview() async throws -> Response {
        let parts = try await gather.parts(ErasurePreview.self)
        try parts.requireComplete()
        var scopes: [String: ErasurePreview.Matches] = [:]
        for part in items(of: parts.byShard, \.scopes, scope: \.scope) {
            var merged = scopes[part.scope] ?? ErasurePreview.Matches(scope: part.scope)
            if part.keys >= merged.keys {
                (merged.keys, merged.examples, merged.places) = (
                    part.keys, part.examples, part.places
                )
                merged.omittedPlaces = part.omittedPlaces
            }
            merged.holders &+= part.holders
            merged.tooOld += part.tooOld
            scopes[part.scope] = merged
        }
        var view = parts.local
        view.scopes = scopes.values.sorted { $0.scope < $1.scope }
        for part in parts.byShard.values {
            let unmatched = Set(part.unmatched)
            view.unmatched.removeAll { !unmatched.contains($0) }
        }
        return try .json(view)
    }

    func list() async throws -> Response {
        let parts = try await gather.parts(ErasuresView.self)
        try parts.requireComplete()
        let all = merged(parts.byShard.mapValues(\.erasures))
        let unlisted = parts.byShard.values.map { $0.total &- $0.erasures.count }.reduce(0, &+)
        var view = ErasureService.listing(all)
        view.total &+= unlisted
        return try .json(view)
    }

    func status() async throws -> Response {
        let (call, forwarder) = (gather.call, gather.forwarder)
        let (views, missing) = await shards.gather { shard -> [ErasureView] in
            do {
                let response = try await forwarder.response(to: call, from: shard)
                return [try response.decoded()]
            } catch  where Problem(reporting: error).status == 404 { return [] }
        }
        if let gap = missing.first { throw Problem(.partitionUnavailable, gap.message) }
        guard let view = merged(views).first else { return try await forwarder.local(call) }
        return try .json(view)
    }

    private func merged(_ views: [String: [ErasureView]]) -> [ErasureView] {
        Dictionary(grouping: items(of: views, \.self, scope: \.scope), by: \.id).values.map {
            parts in
            var view = parts[0]
            for part in parts.dropFirst() {
                view.holders &+= part.holders
                view.confirmed &+= part.confirmed
                view.servers? += part.servers ?? []
                view.connectors? += part.connectors ?? []
            }
            // A shard that has not received the erasure counts as one unconfirmed server.
            if Scope(view.scope).flatMap(erasures.soleSite) == nil {
                view.holders &+= views.count - parts.count
            }
            return view
        }
    }
}
