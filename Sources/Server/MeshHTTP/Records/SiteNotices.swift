// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshReplication

/// The records that a read covers.
struct SiteSelection: Sendable {
    enum Sites: Equatable {
        /// The server's own site, because the request names none.
        case omitted
        /// A filter. If it is empty, it selects every site.
        case among(Set<String>)
        /// A report across the fleet, which also depends on the centre's other servers.
        case fleet
    }

    /// With `among`, an empty list selects every namespace.
    let namespaces: [String]
    let sites: Sites
}

/// Adds what a reader at the centre should know about the sites behind a response: that their
/// latest records may be missing, or that the request has named none.
///
/// Every read of records passes through here, on the shard that serves it. Its methods may read the
/// database.
struct SiteNotices: Sendable {
    private typealias SitesByName = StaleSiteMonitor.SitesByName

    let sites: KnownSites
    let monitor: StaleSiteMonitor
    let namespaces: Namespaces
    let directory: ShardDirectory

    /// Annotates a read whose path names the namespace, and whose parameter `site` the site.
    func annotated(_ result: HandlerResult, to call: Call) throws -> HandlerResult {
        guard try sites.isCentreOfOthers() else { return result }
        let selection = SiteSelection(
            namespaces: [call.name], sites: call.site.map { .among([$0]) } ?? .omitted)
        let mayBeStale: Bool = try mayBeStale(selection)
        if case .now(var response) = result, let stale = mayBeStale ? monitor.cached() : [:] {
            // A site becomes stale without any write, which the replay cache would not notice.
            if mayBeStale { response.isCurrent = nil }
            return .now(try annotated(response, selection, stale: stale, as: call.access))
        }
        return .later {
            var response: Response
            do { response = try await result.response() } catch
                where Problem(reporting: error).code == ErrorCode.notFound.rawValue
            {
                response = Response(error: error)
            }
            response.isCurrent = nil
            return try await annotated(response, selection, as: call.access)
        }
    }

    func annotated(
        _ response: Response, _ selection: SiteSelection, spansShards: Bool = false,
        as access: Access
    ) async throws -> Response {
        var stale: SitesByName = [:]
        if try mayBeStale(selection) {
            stale = await spansShards ? monitor.ofAllShards() : monitor.current()
        }
        return try annotated(response, selection, stale: stale, as: access)
    }

    /// The sites that may hold unsent records of a selection.
    func staleSites(in selection: SiteSelection, as access: Access) async throws -> StaleSites {
        let stale: SitesByName = try mayBeStale(selection) ? await monitor.current() : [:]
        return try select(from: stale, selection, as: access)
    }

    private func annotated(
        _ response: Response, _ selection: SiteSelection, stale: SitesByName, as access: Access
    ) throws -> Response {
        var response: Response = response
        if selection.sites == .omitted,
            let warning = try sites.warning(about: nil, in: selection.namespaces)
        {
            response.addWarning(warning)
        }
        try response.markStale(try select(from: stale, selection, as: access))
        return response
    }

    /// Spares most reads an assessment of the fleet.
    private func mayBeStale(_ selection: SiteSelection) throws -> Bool {
        let names: [String] = selection.namespaces
        switch selection.sites {
        case .omitted: return false
        case .fleet:
            return try sites.isCentral && names.contains(where: namespaces.isWrittenBySites)
        case .among(let named):
            guard try sites.isCentreOfOthers(), named.isEmpty || !named.allSatisfy(sites.isOwn)
            else {
                return false
            }
            return try names.isEmpty || names.contains(where: directory.isKnownPerSite)
        }
    }

    private func select(
        from stale: SitesByName, _ selection: SiteSelection, as access: Access
    ) throws -> StaleSites {
        var selected: [StaleSites.Site]
        if case .among(let named) = selection.sites {
            selected = named.isEmpty ? Array(stale.values) : named.compactMap { stale[$0] }
            selected.removeAll { sites.isOwn($0.site) }
        } else {
            selected = Array(stale.values)
        }
        let names: [String] = selection.namespaces
        guard !selected.isEmpty,
            try names.isEmpty || names.contains(where: namespaces.isWrittenBySites)
        else { return StaleSites(total: 0, sites: []) }
        let seesFleet: Bool = access.mayRead(NamespacePolicy.meshNamespace)
        return StaleSites(total: selected.count, sites: seesFleet ? selected : [])
    }
}

extension Response {
    /// Names the sites, if there are any, in a warning and in a body that is a JSON object.
    mutating func markStale(_ stale: StaleSites) throws {
        guard stale.total > 0 else { return }
        addWarning(stale.message)
        // A cache keeps the headers that a 304 omits, so the warning would outlast the outage.
        headers[.cacheControl] = "no-store"
        try addMember("stale", stale)
    }
}
