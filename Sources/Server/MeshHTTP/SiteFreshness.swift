// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshReplication

/// Finds the sites that are behind or offline, so that a query at the centre can warn that its
/// result may lack their latest records.
struct SiteFreshness: Sendable {
    /// How many seconds the list of stale sites may be cached.
    private static let maxAge: Int = 5

    let isCentral: Bool
    let namespaces: Namespaces
    let shards: ShardService
    let reports: ResponseCache

    /// The sites that may hold unsent records of some namespaces. It reads the database.
    func staleSites(of names: [String], as access: Access) async throws -> StaleSites {
        guard isCentral, try names.contains(where: namespaces.isWrittenBySites) else {
            return StaleSites(total: 0, sites: [])
        }
        let report: Response = try await reports.response(named: "stale", maxAge: Self.maxAge) {
            try .json(try await $0.staleSites(in: shards))
        }
        var stale: StaleSites = try report.decoded()
        if !access.mayRead(NamespacePolicy.meshNamespace) { stale.sites = [] }
        return stale
    }
}

extension Response {
    /// Names the sites, if there are any, in a warning and in a body that is a JSON object.
    mutating func markStale(_ stale: StaleSites) throws {
        guard stale.total > 0 else { return }
        addWarning(stale.message)
        try addMember("stale", stale)
    }
}
