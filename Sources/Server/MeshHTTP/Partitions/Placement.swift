// SPDX-License-Identifier: Apache-2.0

internal import MeshHTTPServer

/// Which shards of the centre serve a route. Each shard (partition) owns a hash range of sites.
///
/// Except with `local`, `replicated` and `feed`, a request that names a site in its parameter
/// `site` or in its body goes to the shard that owns that site.
enum Placement: Sendable {
    /// The default: this server responds if the request names no site. The response is marked as
    /// partial unless every shard stores all of the requested namespaces.
    case partial
    /// Like `partial`, but only the handler can tell which namespaces it reads. It must refuse or
    /// mark a result that `Call.omission` affects.
    case checkedByHandler
    /// This server, which is the route's only subject. Other shards may not forward the request.
    case local
    /// This server, or a server of the shard that the request selects.
    case selected
    /// This server, because every shard has the data. Other shards may not forward the request.
    case replicated
    /// This server responds for its default site if the request names none. The site `*` acts like
    /// `partial`.
    case site
    /// The shard that owns the site of the scope in the path.
    case scope
    /// The shard that owns the site of the server in the path. For a central server, the receiving
    /// server responds itself, so that a central server can be revoked while it is down.
    case server
    /// Like `server`, but without the exception for central servers. An inquiry is a remote
    /// diagnostic request, which travels as a record of the target server's site.
    case inquiry
    /// Like `inquiry` for `SITE/NAME`. A bare name is a server of this site, and is handled here.
    case inquiryOrNeighbour
    /// Like `server`, but the path may also name a namespace or an address.
    case diagnosis
    /// The owner of the server that the revocation in the body names.
    case revocation
    /// The owner of the site in the scope of the erasure in the body.
    case erasure
    /// Without a site, all shards, with their responses merged. The router marks the result
    /// as partial if one of them does not respond.
    case gathered(@Sendable (ScatterGather) async throws -> Response)
    /// All shards, each for its own range of a paged feed.
    case feed(@Sendable (FleetFeed) async throws -> Response)

    var isLocal: Bool {
        switch self {
        case .local, .replicated: true
        default: false
        }
    }
}
