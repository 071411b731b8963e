// SPDX-License-Identifier: Apache-2.0

internal import MeshHTTPServer

/// Says for an API route which shard of the centre handles a request. Each shard owns a hash range
/// of sites, and a client may send its request to any shard.
///
/// Except with `local`, `replicated` and `feed`, a request that names a site in its parameter
/// `site` or in its body goes to the shard that owns that site.
enum Placement: Sendable {
    /// The default: this server responds if the request names no site. The response is marked as
    /// partial unless every shard stores all of the requested namespaces.
    case partial
    /// Like `partial`, but only the handler can tell which namespaces it reads (`/v1/sql`). If the
    /// result would include `Call.omittedSites`, the handler must refuse or mark it as partial.
    case checkedByHandler
    /// The request is about the receiving server itself (`/v1/status`), and is never forwarded.
    case local
    /// This server responds, unless the client selects a shard with the header `Mesh-Partition`.
    case selectedShard
    /// Every shard has the data (`/v1/namespaces`), so the request is never forwarded.
    case replicated
    /// This server responds for its default site if the request names none. The site `*` acts like
    /// `partial`.
    case site
    /// The path names a scope, such as `orders@site/s12`. The shard that owns its site responds.
    case scope
    /// The path names a server (`/v1/certificates/s12/a`), and the shard that owns its site
    /// responds. A request about a central server is not forwarded, so that such a server can be
    /// revoked while it is down.
    case server
    /// The path names a server, and the request goes to the shard that owns its site even if the
    /// server is central. `/v1/ask` needs this, because its query travels as a record of that site.
    case serverOrCentral
    /// `SITE/NAME` in the path goes to the shard that owns the site. A bare name is handled here.
    case serverIfQualified
    /// For `/v1/why`: like `server`, but the path may also name a scope, namespace or address.
    case diagnosis
    /// The body revokes a server. The shard that owns the server's site responds.
    case revocation
    /// The body orders records to be erased. The shard that owns their site responds.
    case erasure
    /// If the request names no site, it goes to all shards and the closure merges their responses.
    /// The result is marked as partial if a shard does not respond.
    case allShards(@Sendable (ScatterGather) async throws -> Response)
    /// Each shard contributes the changes of its own sites to one paged feed (`POST /v1/changes`).
    case feed(@Sendable (MergedFeed) async throws -> Response)

    var isLocal: Bool {
        switch self {
        case .local, .replicated: true
        default: false
        }
    }
}
