// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshMembership
internal import MeshReplication
internal import MeshTrust

/// Decides when a server that may lack sales has received them, and may use its rights.
///
/// Two new or restored servers of a shop agree with each other long before they are complete. Each
/// therefore tells its neighbours that it is catching up, and is no *witness* meanwhile. See
/// "Catching up" in the article `CounterFormat`.
struct CounterCatchUp {
    /// How long a gateway that starts waits for the centre before it relies on its neighbours.
    private static let uplinkTimeout: Duration = .seconds(3)
    /// Further rounds follow the first for only this long, since the wait can last for days.
    private static let urgentPeriod: Duration = .seconds(60)

    private var startedAt: Instant?
    /// Whether the centre may still be sending what this server missed while it was off.
    private var isUplinkPending: Bool = true
    private var firstRoundEnds: [LinkID: Instant] = [:]
    private var comparisons: [LinkID: CounterComparison] = [:]
    /// The links of the neighbours that are catching up.
    private var behind: Set<LinkID> = []
    /// The links on which this server has said the same.
    private var notified: Set<LinkID> = []

    mutating func add(_ link: Link, directory: RightsDirectory, _ out: inout Output) {
        guard directory.isCatchingUp, link.isSameSite, !link.isCentral else { return }
        notified.insert(link.id)
        out.send(.catchingUp(true), to: link.id)
    }

    mutating func remove(_ id: LinkID) {
        comparisons[id] = nil
        firstRoundEnds[id] = nil
        behind.remove(id)
        notified.remove(id)
    }

    mutating func receive(isCatchingUp: Bool, on link: Link, _ out: inout Output) {
        guard link.isSameSite, !link.isCentral else { return out.count(.rightsRefused) }
        comparisons[link.id] = nil
        if isCatchingUp { behind.insert(link.id) } else { behind.remove(link.id) }
        if isCatchingUp, isUplinkPending, notified.insert(link.id).inserted {
            out.send(.catchingUp(true), to: link.id)
        }
    }

    mutating func note(_ comparison: CounterComparison, on id: LinkID) {
        let earlier: Set<Scope> = comparisons[id]?.equal ?? []
        comparisons[id] = comparison
        comparisons[id]?.equal.formUnion(earlier)
    }

    mutating func tick(
        _ holders: inout RightsHolders, routes: RightsRoutes, replicator: inout Replicator,
        now: Instant, _ out: inout Output
    ) {
        startedAt = startedAt ?? now
        let directory: RightsDirectory = holders.directory
        if directory.isCatchingUp || directory.isAwaitingLastSales {
            let witnesses: [Link] = routes.links.sorted { !behind.contains($0.id) }
            if directory.isCatchingUp { requestRounds(on: witnesses, &replicator, now: now) }
            guard !directory.isStarting, !awaitsUplink(routes, now: now), !isGatewayBehind(routes)
            else { return }
            if let update = confirmation(by: witnesses, of: directory, own: routes.links.own) {
                holders.publish(update, &out)
            }
            if directory.isAwaitingLastSales,
                witnesses.allSatisfy({
                    RightsHolders.isInSync($0, replicator: replicator, now: now)
                })
            {
                holders.publish(.awaitingLastSales(false), &out)
            }
        }
        if holders.directory.isCatchingUp { return }
        if isUplinkPending, !directory.isCatchingUp {
            let isInSync: Bool = routes.links.unordered.allSatisfy {
                !$0.isCentral || RightsHolders.isInSync($0, replicator: replicator, now: now)
            }
            guard isInSync, !awaitsUplink(routes, now: now) else { return }
        }
        isUplinkPending = false
        for link in notified.sorted() { out.send(.catchingUp(false), to: link) }
        notified = []
        comparisons = [:]
    }

    private mutating func requestRounds(
        on links: [Link], _ replicator: inout Replicator, now: Instant
    ) {
        for link in links where replicator.isSettled(link.id) {
            let since: Instant = firstRoundEnds[link.id] ?? now
            firstRoundEnds[link.id] = since
            let isUrgent: Bool = now.since(since) < Self.urgentPeriod
            if comparisons[link.id].map({ !$0.confirmsAll && isUrgent }) ?? true {
                replicator.requestRound(link.id)
            }
        }
    }

    private func awaitsUplink(_ routes: RightsRoutes, now: Instant) -> Bool {
        now.since(startedAt ?? now) < Self.uplinkTimeout && !routes.links.own.ticket.isCentral
            && !routes.links.unordered.contains {
                $0.isCentral || routes.membership.claimsUplink($0.node)
            }
    }

    /// A gateway that is catching up has yet to pass on what the centre holds.
    private func isGatewayBehind(_ routes: RightsRoutes) -> Bool {
        !routes.links.unordered.contains(where: \.isCentral)
            && routes.links.unordered.contains {
                behind.contains($0.id) && routes.membership.claimsUplink($0.node)
            }
    }

    /// A shop's server needs all witnesses. A central one has too many, and needs one per scope.
    private func confirmation(
        by witnesses: [Link], of directory: RightsDirectory, own: Certificate
    ) -> RightsDirectory.Update? {
        guard directory.isCatchingUp, !witnesses.isEmpty else { return nil }
        let results: [CounterComparison] = witnesses.compactMap { comparisons[$0.id] }
        let isComplete: Bool = results.count == witnesses.count
        if isComplete, results.allSatisfy(\.confirmsAll) { return .confirmed(nil) }
        let scopes: [Scope] = results.flatMap { $0.counters.filter($0.confirms) }.filter { scope in
            directory.isCatchingUp(on: scope)
                && (own.ticket.isCentral
                    || isComplete && results.allSatisfy { $0.confirms(scope) })
        }
        return scopes.isEmpty ? nil : .confirmed(Set(scopes))
    }
}
