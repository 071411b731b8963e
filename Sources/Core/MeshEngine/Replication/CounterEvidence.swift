// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
internal import MeshTrust

/// The store's response to `StoreRequest.listCounterScopes`.
package struct CounterListing: Sendable {
    let number: UInt64
    let counters: [Scope]
    /// The scope of this site that says who may use whose rights.
    let rights: Scope

    package init(number: UInt64, counters: [Scope], rights: Scope) {
        self.number = number
        self.counters = counters
        self.rights = rights
    }
}

/// Derives from `Inclusions` in which scopes this server has all the counter records of each peer.
///
/// The policies say which counter scopes exist. A listing of those scopes therefore counts for a
/// peer only if the store has read it after that peer's policies were included.
struct CounterEvidence {
    /// What one peer confirms. A peer has one only once its policies and rights are included.
    struct Confirmation {
        let peer: Certificate
        /// It contains nil if all counter scopes that both servers may store are included.
        let scopes: Set<Scope?>

        /// A peer outside a group has nothing to send of that group's scopes.
        func covers(_ scope: Scope?) -> Bool {
            if scopes.contains(scope) { return true }
            guard let scope else { return false }
            return scope.hasGroupAudience && !peer.allows(.read, scope)
        }
    }

    /// A catch-up can last for days, during which namespaces and sites are added.
    private static let listingInterval: Duration = .seconds(5)

    /// The earliest time whose state is good enough; nil while nothing is awaited.
    private var since: Instant?
    private var listing: CounterListing?
    private var lastNumber: UInt64 = 0
    private var nextListing: Instant = Instant(nanoseconds: 0)
    /// For each peer whose policies are included, the number of the first listing after that.
    private var firstTrusted: [NodeID: UInt64] = [:]

    mutating func didList(_ listing: CounterListing) { self.listing = listing }

    /// Stops waiting. Only the peers' state from the next `collect` on will count.
    mutating func reset(_ inclusions: inout Inclusions, links: LinkTable, now: Instant) {
        since = nil
        firstTrusted = [:]
        inclusions.wait(for: [:], as: .counters, links: links, now: now)
    }

    /// Makes only the state that these peers have from now on count.
    mutating func renew(
        where isOutdated: (Certificate) -> Bool, _ inclusions: inout Inclusions, links: LinkTable,
        now: Instant
    ) {
        inclusions.renew(where: isOutdated, links: links, now: now)
        let included: [NodeID: Inclusion] = inclusions[NamespacePolicy.scope]
        firstTrusted = firstTrusted.filter { included[$0.key] != nil }
    }

    /// Waits for the scopes that are known so far, and returns what each peer has confirmed.
    mutating func collect(
        from inclusions: inout Inclusions, directory: RightsDirectory, links: LinkTable,
        now: Instant, _ out: inout Output
    ) -> [NodeID: Confirmation] {
        let start: Instant = since ?? now
        since = start
        let counters: [Scope] = listing?.counters.filter { links.own.allows(.read, $0) } ?? []
        var awaited: [Scope: Instant] = [NamespacePolicy.scope: start]
        if let listing { awaited[listing.rights] = start }
        for scope in counters { awaited[scope] = start }
        inclusions.wait(for: awaited, as: .counters, links: links, now: now)

        let peers: [Certificate] = inclusions[NamespacePolicy.scope].map { node, proof in
            links.link(to: node)?.certificate ?? proof.peer
        }
        requestListing(for: peers, own: links.own, directory: directory, now: now, &out)
        guard let listing else { return [:] }
        let bySite = ScopeDirectory(counters)
        var confirmations: [NodeID: Confirmation] = [:]
        for peer in peers where firstTrusted[peer.node] ?? .max <= listing.number {
            if peer.allows(.read, listing.rights), inclusions[listing.rights][peer.node] == nil {
                continue
            }
            let shared: [Scope] = (peer.readableSites.map(bySite.scopes(ofSites:)) ?? counters)
                .filter { peer.allows(.read, $0) }
            var included: Set<Scope?> = []
            for scope in shared where inclusions[scope][peer.node] != nil { included.insert(scope) }
            if included.count == shared.count { included.insert(nil) }
            confirmations[peer.node] = Confirmation(peer: peer, scopes: included)
        }
        return confirmations
    }

    /// - Parameter peers: the peers whose policies are included.
    private mutating func requestListing(
        for peers: [Certificate], own: Certificate, directory: RightsDirectory, now: Instant,
        _ out: inout Output
    ) {
        let before: [NodeID: UInt64] = firstTrusted
        firstTrusted = [:]
        for peer in peers { firstTrusted[peer.node] = before[peer.node] ?? lastNumber + 1 }
        guard nextListing <= now || peers.contains(where: { before[$0.node] == nil }) else {
            return
        }
        lastNumber += 1
        nextListing = now.advanced(by: Self.listingInterval)
        let sites: Set<String> =
            own.readableSites
            ?? Set(peers.flatMap { $0.readableSites ?? [] })
            .union(directory.edgeSites(storing: nil).keys)
        out.request(.listCounterScopes(lastNumber, sites: sites))
    }
}
