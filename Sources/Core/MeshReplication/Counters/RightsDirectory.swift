// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshTrust

/// What one server knows about the servers that can hold rights to decrement bounded counters.
///
/// A server's *rights* are the amount that the server may subtract from a counter without
/// coordination. While server A is away, another server of the same site uses A's rights:
/// - If A is gone for good (`former`), the site's earliest enrolled server is A's *successor*.
/// - If A is unreachable, an operator can *release* A's rights. The earliest enrolled server that
///   is not released, the `heir`, then uses the rights until A returns.
/// - If A shuts down cleanly, A lends the rights. A `RightsCustody` record names the borrower.
///
/// Neither a new server nor a network partition changes who enrolled first, so servers agree on
/// successors and heirs without coordination.
package struct RightsDirectory: Sendable {
    package struct Server: Hashable, Sendable {
        package enum State: Hashable, Sendable {
            case alive
            /// The server may still be running. It gets no new rights, but keeps the rights it has.
            case suspect
            case unreachable(since: Instant)
            /// The server was replaced or revoked, or has left.
            case former
        }

        package let node: NodeID
        package let state: State
        let isCentral: Bool

        package init(_ node: NodeID, _ state: State, isCentral: Bool = false) {
            (self.node, self.state, self.isCentral) = (node, state, isCentral)
        }

        package var shortID: UInt64 { CounterCell.Transfer.shortID(of: node) }
        package var isUnreachable: Bool { unreachableSince != nil }

        fileprivate var unreachableSince: Instant? {
            if case .unreachable(let since) = state { since } else { nil }
        }
    }

    package enum Update: Sendable {
        /// All servers of a site, the earliest enrolled first.
        case site(String, [Server])
        case shardMap(ShardMap)
        /// The servers of this site whose rights an operator has released.
        case released(Set<NodeID>)
        /// True from startup until this server has heard from the other servers of its site.
        case starting(Bool)
        /// This database may lack decrements, because it is new, restored, rebuilt or a copy.
        case catchUpNeeded
        /// The running process was restored from a snapshot, and lacks the decrements made since.
        case restored
        /// These scopes are confirmed to have all decrements. Nil means all, and ends the catch-up.
        case confirmed(Set<Scope>?)
        /// No earlier process has used this server's identity.
        case firstStart
        /// The last decrements of these former servers have arrived, so their rights can be used.
        case caughtUpWithFormer(Set<NodeID>)
        /// The latest record for each server of this site that has ever lent its rights.
        case custody([NodeID: RightsCustody])
        /// This server is about to hand these rights over, and must not use them any more.
        case givingAway(RightsCustody)
    }

    /// Servers that became unreachable within this period are taken to have lost the same uplink.
    private static let outagePeriod: Duration = .seconds(60)

    let own: NodeID
    let site: String
    private var sites: [String: [Server]] = [:]
    /// The central shards that have lost a server. `sites` lists each shard as a site.
    private var shardsWithFormerServers: Set<String> = []
    package private(set) var shardMap: ShardMap?
    package private(set) var released: Set<NodeID> = []
    package private(set) var isStarting: Bool = false
    /// The scopes confirmed to have all decrements so far; nil if no catch-up is in progress.
    package private(set) var confirmedScopes: Set<Scope>?
    package private(set) var isFirstStart: Bool = false
    /// The servers of this site (*neighbours*) that are gone for good, except central servers.
    package private(set) var formerNeighbours: Set<NodeID> = []
    /// The `formerNeighbours` whose last decrements have arrived. A database that is new or from
    /// version 0.3.0 has nil until the first peer connects. Nil means that no server is awaited.
    package private(set) var caughtUpWithFormer: Set<NodeID>?
    package private(set) var custody: [NodeID: RightsCustody] = [:]
    private var givingAway: [NodeID: RightsCustody] = [:]
    /// The short ID of this server and of each central one, by `RightsReserve.account`.
    private var reserveOwners: [UInt64: UInt64]

    package init(own: NodeID, site: String) {
        self.own = own
        self.site = site
        reserveOwners = [RightsReserve.account(of: own): CounterCell.Transfer.shortID(of: own)]
    }

    package mutating func apply(_ update: Update) {
        switch update {
        case .site(let name, let servers):
            sites[name] = servers
            for server in servers where server.isCentral {
                reserveOwners[RightsReserve.account(of: server.node)] = server.shortID
            }
            if name == site {
                let former: [Server] = servers.filter { $0.state == .former && !$0.isCentral }
                formerNeighbours = Set(former.map(\.node)).subtracting([own])
            }
            if servers.contains(where: { $0.isCentral && $0.state == .former }) {
                shardsWithFormerServers.insert(name)
            }
        case .shardMap(let map): shardMap = map
        case .released(let nodes): released = nodes
        case .starting(let value): isStarting = value
        case .catchUpNeeded: confirmedScopes = []
        case .restored:
            confirmedScopes = []
            isFirstStart = false
        case .confirmed(let scopes): confirmedScopes = scopes.flatMap { confirmedScopes?.union($0) }
        case .firstStart: isFirstStart = true
        case .caughtUpWithFormer(let nodes):
            caughtUpWithFormer = nodes.union(caughtUpWithFormer ?? [])
        case .custody(let records): custody = records
        case .givingAway(let record): givingAway[record.owner] = record
        }
    }

    package func servers(of site: String) -> [Server] { sites[site] ?? [] }

    /// This site's servers, except former ones. It is empty if this server never had a neighbour.
    package var members: [Server] { servers(of: site).filter { $0.state != .former } }

    package var memberCustodies: [RightsCustody] { members.map { custody(of: $0.node) } }

    /// Returns who holds the rights of `owner`. Rights that were never lent are with `owner`.
    package func custody(of owner: NodeID) -> RightsCustody {
        custody[owner] ?? RightsCustody(of: owner, serial: 0, from: owner, to: owner)
    }

    private func mayUse(_ record: RightsCustody) -> Bool {
        record.holder == own && record.isAccepted && givingAway[record.owner] != record
    }

    /// The current servers of each non-central site that may store a scope, or any scope for nil.
    package func edgeSites(storing scope: Scope?) -> [String: [Server]] {
        var relevant: [String: [Server]] = sites
        if case .site(let owner)? = scope?.audience { relevant = [owner: servers(of: owner)] }
        return relevant.mapValues { $0.filter { $0.state != .former && !$0.isCentral } }
            .filter { !$0.value.isEmpty }
    }

    package var isCatchingUp: Bool { confirmedScopes != nil }
    package var awaitedFormerServers: Set<NodeID> {
        caughtUpWithFormer.map(formerNeighbours.subtracting) ?? []
    }
    package var awaitsFormerServers: Bool { !awaitedFormerServers.isEmpty }
    package var mayLackDecrements: Bool { isCatchingUp || awaitsFormerServers }
    /// Whether there are no past decrements to recover, either our own or a former neighbour's.
    package var hasNoHistory: Bool { isFirstStart && formerNeighbours.isEmpty }

    /// Whether `scope` may lack decrements. If so, this server must not use its rights in `scope`.
    package func isCatchingUp(on scope: Scope) -> Bool { confirmedScopes?.contains(scope) == false }

    /// Whether this server's rights are frozen, because another server may be using them.
    package var areRightsSuspended: Bool {
        isStarting || released.contains(own) || !mayUse(custody(of: own))
    }

    /// Maps each server with unusable rights to the unreachable server at fault, by `shortID`.
    package var blockerByOwner: [UInt64: UInt64] {
        var blockerByOwner: [UInt64: UInt64] = [:]
        for record in memberCustodies {
            // Rights are blocked while `record.holder` or `record.giver` is unreachable. If either
            // server is former or released, check `heir` in its place. This applies even after a
            // released server has returned, because a release cannot end while `heir` is down.
            let needed: [Server] = [record.holder, record.giver].compactMap { node in
                released.contains(node) ? heir : (members.first { $0.node == node } ?? heir)
            }
            blockerByOwner[CounterCell.Transfer.shortID(of: record.owner)] =
                needed.first(where: \.isUnreachable)?.shortID
        }
        return blockerByOwner
    }

    /// The heir may use a released server's rights only while that server is unreachable.
    package var releasedAndUnreachable: [NodeID] {
        servers(of: site).filter { $0.isUnreachable && released.contains($0.node) }.map(\.node)
    }

    package var heir: Server? { members.first { !released.contains($0.node) } }

    /// Works out who uses the rights of former, released and stopped servers in a scope.
    package func succession(in scope: Scope) -> RightsSuccession {
        var succession = RightsSuccession()
        var relevant: Set<String> = shardsWithFormerServers.union([site])
        var shard: String? = shardMap?.ownedRanges.first?.owner
        if case .site(let scopeSite) = scope.audience {
            relevant.insert(scopeSite)
            shard = shardMap?.ownedRange(of: scopeSite).owner
            // For a site's own counters, negative balances reduce the other servers' rights.
            succession.chargesDebts = true
            if scopeSite != site { succession.reserveOwners = reserveOwners }
        }
        for siteName in relevant {
            for server in servers(of: siteName) where server.state == .former {
                if awaitedFormerServers.contains(server.node) { continue }
                // If a central shard was split and has no servers left, use the scope's new shard.
                let fallback: String? = server.isCentral ? shard : nil
                succession.successors[server.shortID] =
                    earliestEnrolled(of: siteName) ?? fallback.flatMap(earliestEnrolled)
            }
        }
        for node in releasedAndUnreachable {
            succession.standIns[CounterCell.Transfer.shortID(of: node)] = heir?.shortID
        }
        if !custody.isEmpty { addLoans(to: &succession, in: scope) }
        if areRightsSuspended || isCatchingUp(on: scope) {
            succession.suspendedServer = CounterCell.Transfer.shortID(of: own)
        }
        return succession
    }

    /// Lets each borrower use the lender's rights. A loan takes precedence over an operator's
    /// release. A central server does not lend its rights to the counters of other sites.
    private func addLoans(to succession: inout RightsSuccession, in scope: Scope) {
        if case .site(let scopeSite) = scope.audience, scopeSite != site { return }
        for record in memberCustodies where !record.isWithOwner {
            let isLent: Bool =
                record.holder != record.owner && (record.holder != own || mayUse(record))
            succession.standIns[CounterCell.Transfer.shortID(of: record.owner)] =
                isLent ? CounterCell.Transfer.shortID(of: record.holder) : nil
        }
    }

    private func earliestEnrolled(of site: String) -> UInt64? {
        servers(of: site).first { $0.state != .former }?.shortID
    }

    /// Chooses the servers that share the rights created by an increment. Normally these are the
    /// running servers of the scope's site. If the whole site is offline, they are the servers seen
    /// last. No server is chosen if the scope spans sites or only the centre may write it.
    package func spread(in scope: Scope, under policy: NamespacePolicy) -> RightsSpread {
        guard case .site(let scopeSite) = scope.audience, policy.merge == .counter,
            policy.writers == .site || policy.writers == .any
        else { return RightsSpread() }
        let present: [Server] = servers(of: scopeSite).filter { $0.state != .former }
        var receivers: [Server] = present.filter { $0.state == .alive }
        if receivers.isEmpty {
            let last: Instant? = present.compactMap(\.unreachableSince).max()
            receivers = present.filter { server in
                guard let last, let lostAt = server.unreachableSince else { return true }
                return last.since(lostAt) < Self.outagePeriod
            }
        }
        return RightsSpread(over: receivers.map(\.node), by: own)
    }
}
