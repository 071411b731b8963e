// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

/// The next hops of a question about a scope, towards the replicas that count for a level.
///
/// A site reaches the centre through its gateway. Only some central servers have a link with a
/// site, and the others ask all linked central servers to relay. A request is relayed further only
/// to leave its sender's site, so it cannot loop.
struct ReplicaRoute {
    private(set) var links: [Link] = []
    private(set) var target: AckRequest.Target = .receiver

    /// The route of this server's own question.
    init(for level: AckLevel, of scope: Scope, in table: LinkTable) {
        if level == .delivered {
            self.init(toSiteOf: scope, from: nil, in: table)
            return
        }
        let replicas: [Link] = table.filter(carryingSite: table.own.ticket.site) {
            $0.peer.replicates(scope)
        }
        let isCentral: Bool = level == .central
        let centres: [Link] = isCentral ? replicas.filter(\.isCentral) : []
        self.init(
            links: centres.isEmpty ? replicas.filter(\.isSameSite) : centres,
            target: isCentral && centres.isEmpty ? .remote : .receiver)
    }

    /// The route of a peer's question; nil if this server has to answer it itself.
    init?(
        relaying target: AckRequest.Target, of scope: Scope, from sender: Link, in table: LinkTable
    ) {
        let isCentral: Bool = table.own.ticket.isCentral
        // A request from a site has crossed the WAN once it reaches a central server.
        guard target == .remote, sender.isCentral || !isCentral else { return nil }
        if isCentral {
            self.init(toSiteOf: scope, from: sender, in: table)
        } else {
            self.init(
                links: table.filter {
                    $0.isCentral && $0.id != sender.id && $0.peer.replicates(scope)
                },
                target: .receiver)
        }
    }

    private init(toSiteOf scope: Scope, from sender: Link?, in table: LinkTable) {
        guard case .site(let site) = scope.audience else { return }
        let replicas: [Link] = table.filter(carryingSite: site) { $0.peer.replicates(scope) }
        links = replicas.filter { $0.site == site }
        guard links.isEmpty, table.own.ticket.isCentral, sender?.isSameSite != false else { return }
        links = replicas.filter { $0.isCentral && (sender == nil || !$0.isSameSite) }
        target = .remote
    }

    private init(links: [Link], target: AckRequest.Target) {
        self.links = links
        self.target = target
    }
}
