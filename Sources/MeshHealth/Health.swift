// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshDiscovery
package import MeshEngine
internal import MeshMembership

/// The health rules: pure functions from facts to issues, the most urgent first.
package enum Health {
    /// Everything that an operator of this server should look at.
    package static func issues(_ facts: HealthFacts) -> [HealthIssue] {
        let rebuilds = facts.rebuilds.map {
            HealthIssue(.databaseRebuilt, facts.own.name, with: [.reason: .text($0)])
        }
        return [
            rebuilds, faults(facts), identity(facts), stalls(facts), connectivity(facts),
        ].flatMap { $0 }
    }

    /// The issues of a site's servers, as seen from this server.
    package static func issues(of site: SiteStanding) -> [HealthIssue] {
        guard site.verdict == .dark else { return site.servers.flatMap(issues(of:)) }
        // One server stands for an offline site, plus those that reported a fault before.
        let faulty = site.servers.dropFirst().filter { $0.report?.troubles.isEmpty == false }
        return (Array(site.servers.prefix(1)) + faulty).flatMap(issues(of:))
    }

    /// Stuck replication that servers of other sites report about themselves.
    package static func peerStalls(_ facts: HealthFacts) -> [HealthIssue] {
        facts.peers.filter {
            $0.standing.state == .alive && $0.standing.site != facts.own.standing.site
        }
        .flatMap { stalls(of: $0.standing) }
    }

    // MARK: This server

    /// Faults that keep this server from replicating with anyone.
    static func faults(_ facts: HealthFacts) -> [HealthIssue] {
        let name = facts.own.name
        var issues: [HealthIssue] = []
        if facts.own.standing.state == .revoked { issues.append(revocation(of: facts.own)) }
        if facts.isDiskFull {
            issues.append(HealthIssue(.diskFull, name, with: [.path: .text(facts.directory)]))
        }
        if let error = facts.clockError {
            issues.append(HealthIssue(.clockWrong, name, with: [.seconds: .seconds(error)]))
        }
        if facts.corruptRecords > 0 {
            issues.append(HealthIssue(.damaged, name, with: [.count: .count(facts.corruptRecords)]))
        }
        return issues
    }

    /// User records that are stuck on their way from or to this server, in one scope or in all.
    static func stalls(_ facts: HealthFacts, in scope: Scope? = nil) -> [HealthIssue] {
        func stall(_ code: HealthIssue.Code, _ all: [Scope: PendingRecords]) -> [HealthIssue] {
            let total = PendingRecords(sum: all.filter { scope == nil || $0.key == scope }.values)
            return total.isStalled ? [HealthIssue(code, facts.own.name, records: total)] : []
        }
        return stall(.unsent, facts.unsent ?? [:]) + stall(.behind, facts.missing)
    }

    /// The partition of this server's site from the centre, if there is one.
    ///
    /// - Parameter isStrict: whether a centre that has only just stopped responding counts.
    static func partition(_ facts: HealthFacts, isStrict: Bool) -> HealthIssue? {
        guard !facts.own.isCentral else { return nil }
        let id: NodeID
        switch facts.centre {
        case .unreachable(let node): id = node
        case .doubtful(let node) where isStrict: id = node
        case .doubtful, .reachable, .unknown: return nil
        }
        let centre = facts.peer(id)
        let age = centre?.standing.state == .away ? centre?.standing.inStateFor : nil
        let unsent = facts.unsent.map { PendingRecords(sum: $0.values).count }
        return HealthIssue(
            .centreUnreachable, facts.own.name,
            with: [
                .servers: centre.map { .text($0.name) }, .seconds: age.map { .seconds($0) },
                .count: unsent.map { .count($0) },
            ])
    }

    private static func connectivity(_ facts: HealthFacts) -> [HealthIssue] {
        var issues: [HealthIssue] = []
        if let partition = partition(facts, isStrict: false) { issues.append(partition) }
        let seeds = facts.addresses.filter { $0.source == .seed }
        for seed in seeds where seed.failures >= Engine.seedFailuresMax && !facts.centre.hasPath {
            issues.append(
                HealthIssue(
                    .seedSilent, facts.own.name,
                    with: [
                        .address: .text(seed.address),
                        .reason: seed.lastFailure.map { .text($0.reason) },
                    ]))
        }
        // A central server without seeds and without other members is a complete mesh.
        let isAlone = facts.own.isCentral && seeds.isEmpty && !facts.peers.contains { $0.isMember }
        if !isAlone, !facts.peers.contains(where: \.isLinked) {
            issues.append(HealthIssue(.noPeers, facts.own.name))
        }
        let neighbours = facts.peers.filter { $0.standing.site == facts.own.standing.site }
        for neighbour in neighbours.map(\.standing) {
            // Its unsent records are this site's, which `stalls` has already counted.
            issues +=
                absence(of: neighbour).map { [$0] }
                ?? stalls(of: neighbour).filter { $0.code != .unsent }
        }
        return issues
    }

    private static func identity(_ facts: HealthFacts) -> [HealthIssue] {
        let name = facts.own.name
        var issues: [HealthIssue] = []
        if let code = facts.unapprovedFingerprint {
            issues.append(HealthIssue(.approvalPending, name, with: [.fingerprint: .text(code)]))
        }
        for (name, address) in facts.unapproved {
            issues.append(HealthIssue(.approvalPending, name, with: [.address: .text(address)]))
        }
        for (name, address) in facts.locked {
            issues.append(HealthIssue(.locked, name, with: [.address: .text(address)]))
        }
        if let count = facts.keyHoldersWithoutCentre {
            issues.append(HealthIssue(.keyNotEscrowed, name, with: [.count: .count(count)]))
        }
        for (name, first, second) in facts.reusedTickets {
            issues.append(
                HealthIssue(
                    .ticketReused, name,
                    with: [.first: .text(first.description), .second: .text(second.description)]))
        }
        if facts.isReplaced, facts.own.standing.state != .revoked {
            issues.append(HealthIssue(.replaced, name, with: [.path: .text(facts.directory)]))
        }
        for peer in facts.peers where peer.runsAfterReplacement {
            var issue = HealthIssue(.replaced, peer.name)
            if case .link(let address, _) = peer.path {
                issue.parameters[.address] = .text(address)
            }
            issues.append(issue)
        }
        if facts.isCopied { issues.append(HealthIssue(.copied, name)) }
        return issues + facts.forked.map { HealthIssue(.forked, $0) }
    }

    // MARK: Other servers

    static func revocation(of server: ServerFacts) -> HealthIssue {
        let reason = server.revocationReason ?? ""
        return HealthIssue(
            .revoked, server.name, with: [.reason: reason.isEmpty ? nil : .text(reason)])
    }

    static func absence(of server: ServerStanding) -> HealthIssue? {
        switch server.state {
        case .suspect: return HealthIssue(.suspect, server.fullName)
        case .away:
            let last = server.report?.troubles.map(\.name).joined(separator: ", ") ?? ""
            return HealthIssue(
                .away, server.fullName,
                with: [
                    .seconds: server.inStateFor.map { .seconds($0) },
                    .reason: last.isEmpty ? nil : .text(last),
                ])
        case .alive, .left, .revoked: return nil
        }
    }

    /// The troubles in a server's own report that mean records are stuck.
    static func stalls(of server: ServerStanding) -> [HealthIssue] {
        server.troubles.filter { $0 == .diskFull || $0.isAboutProgress }
            .map { issue(for: $0, of: server) }
    }

    static func lag(of server: ServerStanding) -> HealthIssue {
        let count = server.lack?.count ?? 0
        return HealthIssue(
            .behind, server.fullName, with: [.count: count > 0 ? .count(count) : nil])
    }

    private static func issues(of server: ServerStanding) -> [HealthIssue] {
        let reported = server.troubles.map { issue(for: $0, of: server) }
        if let absence = absence(of: server) { return reported + [absence] }
        guard let lack = server.lack else {
            let age: HealthIssue.Value? = server.reportAge.map { .seconds($0) }
            return reported + [HealthIssue(.silent, server.fullName, with: [.seconds: age])]
        }
        let isBehind = lack.count > SiteStanding.lackUsual && !server.troubles.contains(.behind)
        return isBehind ? reported + [lag(of: server)] : reported
    }

    private static func issue(
        for trouble: ServerReport.Trouble, of server: ServerStanding
    ) -> HealthIssue {
        guard let code = trouble.code else {
            return HealthIssue(
                .unknownTrouble, server.fullName, with: [.cause: .text(trouble.name)])
        }
        if code == .behind { return lag(of: server) }
        if code == .unsent, let unsent = server.unsent {
            return HealthIssue(code, server.fullName, records: unsent)
        }
        if code == .diskFull || code == .diskLow, let disk = server.report?.disk {
            return HealthIssue(
                code, server.fullName, with: [.free: .count(disk.free), .total: .count(disk.total)])
        }
        return HealthIssue(code, server.fullName)
    }
}
