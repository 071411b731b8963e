// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
internal import MeshEngine
internal import MeshMembership
internal import MeshTrust

/// Decides which peers one `meshctl sync` asks, and what keeps it from succeeding.
///
/// It asks every linked peer, and expects the links that a healthy server always has. Sites go
/// offline as a matter of course, so a central server expects only those that it has asked.
struct SyncGoal {
    /// A peer that the operator has named. Any one server may respond for a site.
    enum Target {
        case site(String)
        case server(NodeID)

        func matches(_ member: Member) -> Bool {
            switch self {
            case .site(let site): member.site == site
            case .server(let node): member.node == node
            }
        }
    }

    private static let failuresMax: Int = 20
    private static let scopesShown: Int = 3

    let own: Ticket
    /// Whether the database still waits for its records from some other server.
    let isUnfilled: Bool
    /// Empty for the default peers.
    let targets: [Target]
    let since: Instant
    var names: [NodeID: String]
    private var askedSites: Set<String> = []

    init(own: Ticket, isUnfilled: Bool, targets: [Target], names: [NodeID: String], since: Instant)
    {
        (self.own, self.isUnfilled, self.targets) = (own, isUnfilled, targets)
        (self.names, self.since) = (names, since)
    }

    func name(of node: NodeID) -> String { names[node] ?? node.description }

    func concerns(_ node: NodeID, in state: NodeSnapshot) -> Bool {
        guard let member = state.members[node] else { return targets.isEmpty }
        return targets.isEmpty || targets.contains { $0.matches(member) }
    }

    func isProven(_ node: NodeID, in state: NodeSnapshot) -> Bool {
        state.mutualProgress[node]?.provenAsOf.map { since < $0 } ?? false
    }

    /// The linked peers that have yet to give their proof.
    func pending(in state: NodeSnapshot) -> [NodeID] {
        state.peers.map(\.certificate.node).filter {
            concerns($0, in: state) && !isProven($0, in: state)
        }
    }

    mutating func observe(_ state: NodeSnapshot) {
        for peer in state.peers {
            let ticket: Ticket = peer.certificate.ticket
            if !ticket.isCentral { askedSites.insert(ticket.site) }
            names[peer.certificate.node] = ticket.fullName
        }
    }

    /// Names each peer that is not proven to be in sync, with the cause. Empty means success.
    func failures(in state: NodeSnapshot) -> [String] {
        let linked = Set(state.peers.map(\.certificate.node))
        func isPresent(_ member: Member) -> Bool {
            linked.contains(member.node) || isProven(member.node, in: state)
        }
        let isIsolated: Bool = !state.members.values.contains(where: isPresent)
        let expected: [[Member]] =
            targets.isEmpty
            ? defaultGroups(in: state, isIsolated: isIsolated)
            : targets.map { group(for: $0, in: state) }
        var causes: [NodeID: String] = [:]
        for group in expected where !group.contains(where: isPresent) {
            for member in group { causes[member.node] = absence(of: member, in: state) }
        }
        for node in pending(in: state) { causes[node] = delay(of: node, in: state) }
        var lines: [String] = causes.map { "\(name(of: $0.key)): \($0.value)" }.sorted()
        if targets.isEmpty, state.centre == .unknown, !own.isCentral || isUnfilled {
            lines += seedFailures(in: state)
            if lines.isEmpty, isIsolated { lines = ["this server has not found any peer yet"] }
            if lines.isEmpty, !own.isCentral { lines = ["this site has not reached the centre"] }
        }
        let omitted: Int = lines.count - Self.failuresMax
        return omitted > 0 ? Array(lines.dropLast(omitted)) + ["and \(omitted) more"] : lines
    }

    /// The groups of servers in each of which one must have a link.
    private func defaultGroups(in state: NodeSnapshot, isIsolated: Bool) -> [[Member]] {
        let members: [Member] = state.currentMembers
        var groups: [[Member]] = []
        for member in members {
            let isNeighbour: Bool = member.site == own.site
            guard isNeighbour || (own.isCentral && member.isCentral) else { continue }
            let needsLink: Bool = isNeighbour && !state.isLargeSite
            if needsLink || member.state != .alive { groups.append([member]) }
        }
        if own.isCentral {
            let sites: [String: [Member]] = Dictionary(grouping: members, by: \.site)
            groups += askedSites.compactMap { sites[$0] }
        } else if state.centre != .reachable {
            groups.append(members.filter(\.isCentral))
        }
        return isIsolated && groups.allSatisfy(\.isEmpty) ? [members] : groups
    }

    private func group(for target: Target, in state: NodeSnapshot) -> [Member] {
        let current: [Member] = state.currentMembers.filter(target.matches)
        return current.isEmpty ? state.members.values.filter(target.matches) : current
    }

    private func absence(of member: Member, in state: NodeSnapshot) -> String {
        switch member.state {
        case .left: return "it has left the mesh"
        case .revoked: return "it is revoked"
        case .alive:
            guard let relay = member.reachableVia.first else { return "no link" }
            return "no link; it is reached through \(name(of: relay))"
        case .suspect, .away:
            let failure: DialFailure? = state.addresses.first {
                $0.node == member.node && $0.failures > 0
            }?.lastFailure
            return "no link; it is unreachable" + (failure.map { " (\($0.reason))" } ?? "")
        }
    }

    private func delay(of node: NodeID, in state: NodeSnapshot) -> String {
        if state.overdue.contains(node) { return "it does not respond" }
        func list(_ scopes: [Scope]) -> String {
            let shown: [String] = scopes.sorted().prefix(Self.scopesShown).map(\.description)
            return shown.joined(separator: ", ") + (scopes.count > shown.count ? " and more" : "")
        }
        let progress: MutualProgress = state.mutualProgress[node] ?? MutualProgress()
        var causes: [String] = []
        if !progress.outgoing.isEmpty {
            causes.append(
                "it has not confirmed this server's records of \(list(progress.outgoing))")
        }
        if !progress.incoming.isEmpty {
            causes.append("this server may lack its records of \(list(progress.incoming))")
        }
        return causes.isEmpty
            ? "it has not finished comparing digests" : causes.joined(separator: "; ")
    }

    /// Until a central server is known, only the seed addresses stand for it.
    private func seedFailures(in state: NodeSnapshot) -> [String] {
        state.addresses.compactMap { target -> String? in
            guard target.source == .seed, !target.isSelf, target.failures > 0,
                let failure = target.lastFailure
            else { return nil }
            return "\(target.address): no link; it is unreachable (\(failure.reason))"
        }
    }
}
