// SPDX-License-Identifier: Apache-2.0

internal import MeshHTTPServer

/// Which partitions answer a route. For all but `local` and `feed`, a request that names a site in
/// its parameter `site` or its body goes to the owner of that site.
enum Placement: Sendable {
    /// This server: the route is about it, or about what every partition holds. Other partitions
    /// may not forward it.
    case local
    /// Without a site, this server, for its default site.
    case site
    /// Without a site, this server, whose response says that it covers only this partition.
    case siteOrPartial
    /// The owner of the site in the scope that the path names.
    case scope
    /// The owner of the server that the path names. Every partition knows the central servers, so
    /// this server answers for those, and one can be revoked while it is down.
    case server
    /// The owner of the server that the path names, even of a central one, because an inquiry is a
    /// record of that server's site.
    case inquiry
    /// Like `server`, but the path may also name a namespace or an address.
    case diagnosis
    /// The owner of the server that the revocation in the body names.
    case revocation
    /// The owner of the site in the scope of the erasure in the body.
    case erasure
    /// Without a site, all partitions, with their responses merged.
    case gathered(@Sendable (Gathering) async throws -> Response)
    /// All partitions, each for its own range of a paged feed.
    case feed(@Sendable (FleetFeed) async throws -> Response)

    var isLocal: Bool {
        if case .local = self { true } else { false }
    }
}
