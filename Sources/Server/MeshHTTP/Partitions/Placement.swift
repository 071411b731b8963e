// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOHTTP1

/// Which partitions answer a route. A route without a placement is about this server, or about
/// what every partition holds.
enum Placement: Sendable {
    /// The owner of the site that the request names; otherwise this server, for its default site.
    case site
    /// The same, but without a site the response covers only this partition, and says so.
    case siteOrPartial
    /// The owner of the site in the scope that the path names.
    case scope
    /// The owner of the server that the path names.
    case server
    /// The owner of the server that the revocation in the body names.
    case revocation
    /// The owner of the site in the scope of the erasure in the body.
    case erasure
    /// The owner of the site that the request names; otherwise all, with their responses merged.
    case gathered(@Sendable (Gathering) async throws -> Response)
    /// All, each for its own range of a paged feed.
    case feed(@Sendable (FleetFeed) async throws -> Response)

    static func of(_ route: Route) -> Placement? {
        table["\(route.method.rawValue) \(route.template)"]
            ?? (route.parameters.contains("site") ? .site : nil)
    }

    private static let table: [String: Placement] = [
        "POST /v1/query/{namespace}": .site,
        "GET /v1/changes": .siteOrPartial,
        "GET /v1/conflicts": .siteOrPartial,
        "GET /v1/export/{namespace}": .siteOrPartial,
        "POST /v1/sql": .siteOrPartial,
        "GET /v1/statements/{name}": .siteOrPartial,
        "GET /v1/digest/{scope}": .scope,
        "GET /v1/acknowledgements/{scope}/{place}": .scope,
        "POST /v1/ask/{server*}": .server,
        "GET /v1/why/{subject*}": .server,
        "POST /v1/unlock/{server*}": .server,
        "GET /v1/certificates/{server*}": .server,
        "GET /v1/revocations/{server*}": .server,
        "POST /v1/revocations": .revocation,
        "POST /v1/erasures": .erasure,
        "POST /v1/erasure-previews": .gathered {
            try await ErasureGathering(gathering: $0).preview()
        },
        "GET /v1/erasures": .gathered { try await ErasureGathering(gathering: $0).list() },
        "GET /v1/erasures/{erasure}": .gathered {
            try await ErasureGathering(gathering: $0).status()
        },
        "GET /v1/sites": .gathered { try await $0.sites() },
        "GET /v1/peers": .gathered { try await $0.peers() },
        "GET /v1/fleet-changes": .gathered { try await $0.fleetChanges() },
        "GET /v1/content": .gathered { try await $0.content() },
        "GET /v1/certificates": .gathered { try await $0.certificates() },
        "GET /v1/enrolments": .gathered { try await $0.enrolments() },
        "POST /v1/enrolments": .gathered { try await $0.approval() },
        "POST /v1/changes": .feed { try $0.pages() },
        "POST /v1/changes/backlog": .feed { try await $0.backlog() },
    ]
}
