// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshIndex
import MeshQuery
import MeshReplication
import MeshTrust

/// Asks whether declarations can take effect. A name resolves in the file, or else in the mesh.
///
/// What can never work is an error, and what is probably a mistake is a warning. A single command
/// reviews its declaration without a file.
struct FleetReview {
    var file: FleetFile = FleetFile()
    /// What exists in the mesh.
    var namespaces: [NamespaceView] = []
    var indexes: [String: IndexDefinition] = [:]
    /// The SQL text, by name.
    var statements: [String: String] = [:]

    /// Reviews every entry, and returns the warnings in the order of their lines.
    func warnings() throws -> [FleetFileError] {
        var all: [FleetFileError] = file.levels.flatMap(\.warnings)
        func note(_ path: String, line: Int, _ check: () throws -> [String]) throws {
            do {
                all += try check().map { FleetFileError("\(path): \($0)", line: line) }
            } catch let failure as Failure {
                throw FleetFileError("\(path): \(failure.message)", line: line)
            }
        }
        for (name, group) in file.groups.sortedByKey
        where !group.settings.isEmpty || !group.upgrades.isEmpty {
            try note("groups.\(name)", line: group.line) {
                warnings(aboutGroup: name) + warnings(aboutAddressIn: name)
            }
        }
        try note("settings", line: file.level.line) { warnings(aboutAddressIn: nil) }
        for (name, namespace) in file.namespaces.sortedByKey {
            try note("namespaces.\(name)", line: namespace.line) {
                warnings(about: namespace.policy, of: name)
            }
        }
        for (name, statement) in file.statements.sortedByKey {
            try note("statements.\(name)", line: statement.line) { try warnings(about: statement) }
        }
        for (name, grants) in file.tokens.sortedByKey {
            for grant in grants {
                try note("tokens.\(name)", line: grant.line) { try warnings(about: grant) }
            }
        }
        return all.sorted { ($0.line, $0.reason) < ($1.line, $1.reason) }
    }

    func warnings(about settings: PolicySettings, of name: String) -> [String] {
        let policy: NamespacePolicy = settings.policy
        guard policy.writers != .nobody else { return [] }
        var warnings: [String] = []
        if case .group(let group) = policy.audience { warnings += self.warnings(aboutGroup: group) }
        if policy.audience == .all, policy.writers == .site {
            warnings.append("no shop may write with audience all and writers site; use writers any")
        }
        // The records of an existing namespace keep their merge kind.
        if policy.merge == .fields, policy.writers == .central, existing(name) == nil {
            warnings.append(
                "unless the centre patches single fields, merge register does the same work at a fraction of the cost"
            )
        }
        // The unit m, which reads as months, is the reason.
        if let period = settings.retention.period, (60..<86_400).contains(period.seconds),
            period.seconds % 60 == 0, existing(name)?.retain != period.description
        {
            warnings.append("retain is only \(period.seconds / 60) minutes; for months, give days")
        }
        if case .site(let count) = settings.ack {
            let small: [String] = file.sites.sortedByKey.filter { _, site in
                site.servers.count < count && (site.isCentral == (policy.writers == .central))
                    && Self.holds(site, audience: policy.audience.name)
            }.map(\.key)
            if !small.isEmpty {
                warnings.append(
                    "ack site:\(count) needs more servers at \(Console.abbreviated(small))")
            }
        }
        return warnings
    }

    func warnings(about statement: FleetFile.Statement) throws -> [String] {
        let all: [String: IndexDefinition] = indexes.merging(
            file.namespaces.compactMapValues(\.index)
        ) { $1 }
        do {
            let obstacle: String? = try SQLRehearsal.obstacle(
                to: statement.sql, parameterCount: statement.parameters.count, over: all)
            return obstacle.map { ["the statement fails with the declared indexes: \($0)"] } ?? []
        } catch let refusal as SQLSandboxError {
            let reason: String = "the statement cannot run: \(refusal.reason)"
            // Version 0.4.0 saved any text, and such a statement must not block the whole file.
            guard statements.values.contains(statement.sql) else { throw Failure(reason) }
            return [reason]
        }
    }

    /// The risk of replacing a statement that works now with one that will fail.
    func risks(
        replacing old: FleetFile.Statement?, with new: FleetFile.Statement, named name: String
    ) -> [String] {
        guard let old, (try? FleetReview(indexes: indexes).warnings(about: old)) == [] else {
            return []
        }
        return ((try? warnings(about: new)) ?? []).map {
            "clients lose the working statement \(name), because \($0)"
        }
    }

    func warnings(about grant: FleetFile.TokenGrant) throws -> [String] {
        try TokenTerms.check(grant.allow)
        let sites: [FleetFile.Site] = file.sites(of: grant).compactMap { file.sites[$0] }
        if sites.isEmpty, !grant.sites.isEmpty { return ["'sites' selects no site"] }
        return grant.allow.compactMap { AppGrant($0) }.compactMap { warning(about: $0, at: sites) }
    }

    private func warning(about grant: AppGrant, at sites: [FleetFile.Site]) -> String? {
        let name: String = grant.namespace
        if name == NamespacePolicy.statementNamespace, !grant.prefix.isEmpty {
            let statement = String(decoding: grant.prefix, as: UTF8.self)
            let isKnown: Bool = file.statements[statement] != nil || statements[statement] != nil
            return isKnown ? nil : "statement '\(statement)' does not exist yet"
        }
        guard name != "*", !name.hasPrefix("_") else { return nil }
        let declared: NamespacePolicy? = file.namespaces[name]?.policy.policy
        guard let audience = declared?.audience.name ?? existing(name)?.audience else {
            return "namespace '\(name)' does not exist yet"
        }
        guard !sites.isEmpty else { return nil }
        guard sites.contains(where: { Self.holds($0, audience: audience) }) else {
            return "none of its sites holds '\(name)', whose audience is \(audience)"
        }
        let writers: String? = declared?.writers.name ?? existing(name)?.writers
        guard grant.right != .read, writers == "central", !sites.contains(where: \.isCentral)
        else { return nil }
        return "\(grant.text) cannot write at a shop, because '\(name)' has writers central"
    }

    private func warnings(aboutGroup name: String) -> [String] {
        let isEmpty: Bool = !file.sites.values.contains { $0.groups.contains(name) }
        return isEmpty && !file.sites.isEmpty ? ["no site is in the group '\(name)'"] : []
    }

    /// - Parameter group: nil for the whole fleet.
    private func warnings(aboutAddressIn group: String?) -> [String] {
        let level: FleetFile.Level? = if let group { file.groups[group] } else { file.level }
        guard let address = level?.settings["site.address"] else { return [] }
        let sites: [FleetFile.Site] = file.sites.values.filter { site in
            site.level.settings["site.address"] == nil
                && (group.map { site.groups.contains($0) } ?? true)
        }
        return sites.count > 1 ? ["\(sites.count) sites would claim site.address \(address)"] : []
    }

    private func existing(_ name: String) -> NamespaceView? {
        namespaces.first { $0.name == name && $0.current != false && $0.dropped != true }
    }

    private static func holds(_ site: FleetFile.Site, audience: String) -> Bool {
        site.isCentral || !audience.hasPrefix("group:")
            || site.groups.contains { audience == "group:\($0)" }
    }
}
