// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// The next hop of a request for an acknowledgement by the site that a scope belongs to.
///
/// Only some central servers have a link with a site. The others ask all linked central servers to
/// relay. A request is relayed further only to leave its sender's site, so it cannot loop.
struct DeliveryRoute {
    private(set) var links: [Link] = []
    private(set) var target: AckRequest.Target = .receiver

    /// - Parameter sender: the link on which the request arrived; nil for this server's own.
    init(to scope: Scope, from sender: Link?, in table: LinkTable) {
        guard case .site(let site) = scope.audience else { return }
        let replicas: [Link] = table.filter(carryingSite: site) { $0.peer.replicates(scope) }
        links = replicas.filter { $0.site == site }
        guard links.isEmpty, table.own.ticket.isCentral, sender?.isSameSite != false else { return }
        links = replicas.filter { $0.isCentral && (sender == nil || !$0.isSameSite) }
        target = .remote
    }
}
