// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Lists, shows and acknowledges incidents: recorded events, such as a restored disk or a cloned
/// server, that may have lost or duplicated data.
package struct IncidentService: Sendable {
    private typealias SiteIncident = (site: String, incident: Incident)

    /// The most keys of a scope that are hashed in search of an incident's keys.
    private static let searchedKeysMax: Int = 100_000

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private var log: IncidentLog { IncidentLog(store) }

    package func list(site: String?) async throws(MeshError) -> IncidentsView {
        try await store.readers.perform { IncidentsView(try all(at: site).map(view)) }
    }

    package func show(_ id: String, site: String?, as access: Access) async throws(MeshError)
        -> IncidentView
    {
        try await store.readers.perform {
            let entry: SiteIncident = try find(id, at: site)
            let keys: [Incident.Example: RecordKey] = try keys(of: entry.incident)
            var view: IncidentView = try view(entry)
            view.records = entry.incident.examples.map { item in
                let mayRead: Bool = access.mayRead(item.scope.namespace, keys[item]?.utf8 ?? [])
                return IncidentView.Record(
                    scope: item.scope.description, key: mayRead ? keys[item]?.description : nil,
                    series: mayRead ? item.number?.series : nil,
                    number: mayRead ? item.number?.number : nil)
            }
            return view
        }
    }

    package func acknowledge(_ id: String, site: String?) async throws(MeshError) -> IncidentView {
        try await store.readers.perform {
            let entry: SiteIncident = try find(id, at: site)
            let request: WriteRequest? = try log.request(changing: entry.incident, at: entry.site) {
                guard var open = $0, open.acknowledgedAt == nil else { return nil }
                open.acknowledgedAt = max(1, store.nowMs)
                return open
            }
            if let request { _ = try await writer.write(request) }
            return try view(try find(id, at: entry.site))
        }
    }

    private func all(at site: String?) throws -> [SiteIncident] {
        if let site, !log.isWritable(site) {
            throw MeshError(
                .forbidden, "this server does not hold the site '\(site)'; ask the centre")
        }
        return try (site.map { [$0] } ?? log.sites()).flatMap { site in
            try log.all(at: site).filter { !$0.hasExpired(at: store.nowMs) }.map {
                (site, $0)
            }
        }
    }

    private func find(_ id: String, at site: String?) throws -> SiteIncident {
        let matches: [SiteIncident] = try all(at: site).filter { $0.incident.id == id }
        guard
            let entry = matches.first(where: { $0.incident.acknowledgedAt == nil }) ?? matches.first
        else { throw MeshError(.notFound, "there is no such incident (run: meshctl incidents)") }
        return entry
    }

    /// Finds the affected keys. An incident stores only log positions and key hashes (0 if
    /// unknown), which are matched against stored records. An erased key is therefore not found.
    private func keys(of incident: Incident) throws -> [Incident.Example: RecordKey] {
        var keys: [Incident.Example: RecordKey] = [:]
        for (scope, items) in Dictionary(grouping: incident.examples, by: \.scope) {
            func match(_ key: RecordKey, at dot: Dot? = nil) {
                let hash: UInt64 = Incident.Example.hash(of: key, in: scope)
                for item in items where item.keyHash == 0 ? item.dot == dot : item.keyHash == hash {
                    keys[item] = key
                }
            }
            var readSet = ReadSet()
            for dot in items.map(\.dot) {
                readSet.records[LogName(scope: scope, author: dot.author), default: []]
                    .append(dot.sequence...dot.sequence)
            }
            for (held, _) in try store.read({ try $0.fetch(readSet) }).records.values.joined() {
                match(held.record.key, at: held.dot)
            }
            for discarded in try DiscardedRecords(store).all(in: scope.namespace)
            where discarded.scope == scope {
                match(discarded.version.record.key, at: discarded.version.dot)
            }
            guard items.contains(where: { $0.keyHash != 0 && keys[$0] == nil }) else { continue }
            let stored: [[UInt8]] = try store.read {
                try $0.keys(in: scope, from: [], including: true, limit: Self.searchedKeysMax)
            }
            // The parts of files have keys that no client may use.
            for key in stored.compactMap({ try? RecordKey(validating: $0) }) { match(key) }
        }
        return keys
    }

    private func view(_ entry: SiteIncident) throws -> IncidentView {
        let incident: Incident = entry.incident
        var view = IncidentView(
            id: incident.id, kind: incident.kind.rawValue, site: entry.site,
            server: try log.name(of: incident.server), count: incident.count,
            complete: incident.isCountComplete, noticed: incident.detectedAt,
            acknowledged: incident.acknowledgedAt, message: Self.message(incident.kind))
        view.reporters = try incident.reporters.map(log.name).sorted()
        return view
    }

    private static func message(_ kind: Incident.Kind) -> String {
        switch kind {
        case .rollback:
            "it ran without these writes of its own, on an older disk or as a copy; check for conflicts"
        case .fork: "it wrote two histories, so these writes may be lost; check their values"
        case .clone: "two hosts ran with its key; stop the copy, and give that a ticket of its own"
        case .floorBreached: "these counters were sold below their floor; correct the stock"
        case .numberRepeated: "it issued these receipt numbers twice; correct the accounts"
        case .discarded:
            "these writes were discarded; save them with: meshctl incidents export ID NAMESPACE --from REPORTER"
        }
    }
}
