// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshCore
import MeshTrust

/// Merges the shards' progress reports on erasures (orders to remove keys from every server). The
/// server normally does this itself, but refuses while a shard of the centre is down.
struct PartialErasures {
    let partitions: PartitionClients

    func list() async throws -> ErasureList {
        var unlisted: Int = 0
        let (views, missing) = try await merge { client in
            let part: ErasuresView = try await client.erasures()
            unlisted &+= part.total &- part.erasures.count
            return part.erasures
        }
        return ErasureList(
            view: ErasuresView(erasures: views, total: views.count &+ unlisted), missing: missing)
    }

    func erasure(_ id: String) async throws -> ErasureView {
        let (views, missing) = try await merge { client in
            do { return [try await client.erasure(id)] } catch let problem as Problem
                where problem.status == 404
            { return [] }
        }
        guard let view = views.first else {
            throw Failure("no reachable shard has the erasure \(id)", code: missing.isEmpty ? 4 : 2)
        }
        return view
    }

    private func merge(_ fetch: (NodeClient) async throws -> [ErasureView]) async throws
        -> ([ErasureView], [MissingRange])
    {
        var parts: [String: [ErasureView]] = [:]
        let missing: [MissingRange] = try await partitions.forEachReachable { client, _ in
            for view in try await fetch(client) { parts[view.id, default: []].append(view) }
        }
        for gap in missing { Console.notice("warning: the report is partial: \(gap.message)") }
        let views: [ErasureView] = parts.values.map { merged($0, missing: missing) }
        return (views.sorted { ($0.beforeMs, $0.id) > ($1.beforeMs, $1.id) }, missing)
    }

    /// Sums the shards' reports on one erasure. `holders` counts the servers that must confirm it,
    /// and a shard that holds the scope but has not reported adds one.
    private func merged(_ parts: [ErasureView], missing: [MissingRange]) -> ErasureView {
        var view: ErasureView = parts[0]
        if let site = Scope(view.scope)?.siteName, site != partitions.status.centre {
            view.holders &+= missing.count { SiteRange($0.range)?.contains(site: site) ?? true }
            return view
        }
        for part in parts.dropFirst() {
            view.holders &+= part.holders
            view.confirmed &+= part.confirmed
            view.servers? += part.servers ?? []
            view.connectors? += part.connectors ?? []
        }
        view.holders &+= partitions.all.count + partitions.uncovered.count - parts.count
        return view
    }
}

/// A list of erasures that has the JSON member `missing` if it is partial.
struct ErasureList: Encodable {
    private enum Key: String, CodingKey { case missing }

    var view: ErasuresView
    var missing: [MissingRange] = []

    func encode(to encoder: any Encoder) throws {
        try view.encode(to: encoder)
        var container: KeyedEncodingContainer<Key> = encoder.container(keyedBy: Key.self)
        if !missing.isEmpty { try container.encode(missing, forKey: .missing) }
    }
}
