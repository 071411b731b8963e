// SPDX-License-Identifier: Apache-2.0

import MeshContent
import MeshCore
import MeshReplication
import MeshTrust
import MeshX509
import MeshYAML

extension FleetFile {
    /// Reads a file, with every check that needs no mesh. Throws `FleetFileError`.
    init(text: String) throws {
        self.init()
        let root: FleetNode = try Self.root(of: text)
        let members: [String: FleetNode] = try root.members(
            Level.members + [
                "seeds", "domains", "groups", "sites", "namespaces", "statements", "channels",
                "tokens",
            ])
        level = try Level(members, line: root.line)
        seeds = try members["seeds"].map(Self.seeds) ?? []
        level.warnings += members["seeds"]?.warnings(aboutSeeds: seeds) ?? []
        domains =
            try members["domains"]?.list(of: "a domain such as acme.com", where: NameSet.isDomain)
            ?? []
        domainsLine = members["domains"]?.line
        groups = try members["groups"]?.named(Level.init) ?? [:]
        for (name, node) in try members["namespaces"]?.entries() ?? [] {
            try node.locating { try NamespaceCommand.check(name: name) }
            let namespace = try Namespace(node)
            namespaces[name] = namespace
            if case .group(let group) = namespace.policy.policy.audience, groups[group] == nil {
                groups[group] = Level(line: node.line)
            }
        }
        let known: Set<String> = Set(groups.keys)
        sites = try members["sites"]?.named { try Site($0, groups: known) } ?? [:]
        statements = try members["statements"]?.named(Statement.init) ?? [:]
        channels = try members["channels"]?.named(Self.channel) ?? [:]
        tokens = try members["tokens"]?.named(grants) ?? [:]
    }

    private static func root(of text: String) throws -> FleetNode {
        let documents: [YAMLNode]
        do { documents = try SettingsText.documents(in: text) } catch {
            throw FleetFileError(error.reason, line: error.line)
        }
        // A failed `fleet export > fleet.yaml` leaves an empty file, which must not prune all.
        guard let first = documents.first else {
            throw FleetFileError("the file is empty", line: 1)
        }
        if let second = documents.dropFirst().first {
            throw FleetFileError(
                "a second document begins here; remove the '---'", line: second.line)
        }
        return FleetNode(yaml: first, path: "", line: first.line)
    }

    private static func seeds(_ node: FleetNode) throws -> [Address] {
        let texts: [String] = try node.list(of: "HOST:PORT") { Address($0) != nil }
        for item in try node.items() { _ = try item.locating { try Address(seed: item.text()) } }
        return try node.locating { try SeedsCommand.addresses(texts) }
    }

    private static func channel(_ node: FleetNode) throws -> Channel {
        let publishers: Int? = try node.members(["publishers"])["publishers"]?
            .number(in: 1...ContentSpecification.publishersMax)
        return Channel(publishers: publishers ?? 1, line: node.line)
    }

    private func grants(_ node: FleetNode) throws -> [TokenGrant] {
        var served: Set<String> = []
        return try (node.yaml.sequence == nil ? [node] : node.items()).map { item in
            let grant: TokenGrant = try grant(item)
            if let site = sites(of: grant).first(where: { !served.insert($0).inserted }) {
                throw item.error("site '\(site)' already has a token of this name")
            }
            return grant
        }
    }

    private func grant(_ node: FleetNode) throws -> TokenGrant {
        let members: [String: FleetNode] = try node.members(["sites", "allow", "days"])
        let selectors: [String]? = try members["sites"]?
            .list(of: "\"*\", or a site or group:NAME of this file") {
                $0.hasPrefix("group:")
                    ? groups[String($0.trimmingPrefix("group:"))] != nil
                    : $0 == "*" || sites[$0] != nil
            }
        let allow: [String]? = try members["allow"]?
            .list(of: "a permission such as orders:a") { AppGrant($0) != nil }
        guard let selectors, !selectors.isEmpty else { throw node.error("'sites' is missing") }
        guard let allow, (1...AppToken.grantsMax).contains(allow.count) else {
            throw node.error("'allow' must list 1 to \(AppToken.grantsMax) permissions")
        }
        return TokenGrant(
            sites: selectors, allow: allow, days: try members["days"]?.number(in: 1...36_500),
            line: node.line)
    }
}

extension FleetNode {
    fileprivate func warnings(aboutSeeds seeds: [Address]) -> [FleetFileError] {
        seeds.compactMap { seed in
            guard let read = seed.legacyIPv4, read != seed.bareHost else { return nil }
            return error("'\(seed.host)' is read as \(read)")
        }
    }
}

extension FleetFile.Site {
    private static let namesMax: Int = 32

    fileprivate init(_ node: FleetNode, groups known: Set<String>) throws {
        self.init()
        let members: [String: FleetNode] = try node.members(
            ["servers", "central", "approval", "groups", "hosts", "networks"]
                + FleetFile.Level.members, required: ["servers"])
        level = try FleetFile.Level(members, line: node.line)
        isCentral = try members["central"]?.flag() ?? false
        needsApproval = try members["approval"]?.flag() ?? false
        servers = try members["servers"].map(Self.servers) ?? [:]
        groups =
            try members["groups"]?.list(of: "listed under 'groups'", where: known.contains) ?? []
        hosts =
            try members["hosts"]?.list(of: "a host name or an IP address") {
                SubjectAltName($0) != nil || SubjectAltName.endsInNumber($0)
            } ?? []
        for host in hosts where SubjectAltName.endsInNumber(host) {
            level.warnings.append(
                node.error("new certificates omit '\(host)': it ends in a number"))
        }
        networks =
            try members["networks"]?.list(of: "a network such as 10.2.0.0/16") {
                IPNetwork($0) != nil
            } ?? []
        guard max(hosts.count, networks.count) <= Self.namesMax else {
            throw node.error("give at most \(Self.namesMax) hosts, and as many networks")
        }
    }

    private static func servers(_ node: FleetNode) throws -> [String: FleetFile.Level] {
        if node.yaml.mapping != nil { return try node.named(FleetFile.Level.init) }
        return try zip(node.list(of: "a name"), node.items()).reduce(into: [:]) { servers, item in
            servers[try item.1.checked(name: item.0)] = FleetFile.Level(line: item.1.line)
        }
    }
}

extension FleetFile.Level {
    fileprivate static let members: [String] = ["settings", "upgrades"]

    fileprivate init(_ node: FleetNode) throws {
        try self.init(try node.members(Self.members), line: node.line)
    }

    fileprivate init(_ members: [String: FleetNode], line: Int) throws {
        self.init(line: line)
        if let node = members["settings"] { try readSettings(node, prefix: "") }
        if let hours = try members["upgrades"]?.members(["hours"])["hours"] {
            let text: String = try hours.text()
            guard DailyWindow(text) != nil else {
                throw hours.error("expected local times such as 02:00-05:00, not '\(text)'")
            }
            upgrades["hours"] = text
        }
    }

    /// Names may be dotted or nested, as in `mesh.yaml`.
    private mutating func readSettings(_ section: FleetNode, prefix: String) throws {
        for (key, node) in try section.entries() {
            let name: String = prefix + key
            let isSection: Bool =
                node.yaml.isNull
                ? RemoteSettings.names.contains { $0.hasPrefix(name + ".") }
                : node.yaml.mapping != nil
            if isSection, RemoteSettings.formats[name] == nil {
                try readSettings(node, prefix: name + ".")
                continue
            }
            let takesList: Bool = (RemoteSettings.formats[name]?.kind ?? .list) == .list
            let text: String =
                try takesList && node.yaml.sequence != nil
                ? node.list(of: "one item") { !$0.contains(",") }.joined(separator: ",")
                : node.text()
            guard settings[name] == nil else { throw node.error("it is set twice") }
            settings[name] = try node.locating {
                try RemoteSettings.check(name: name, value: text, flagWords: SettingsText.flagWords)
            }
            if name == "mesh.seeds" {
                let seeds: [String] = settings[name]?.split(separator: ",").map(String.init) ?? []
                let addresses: [Address] = try node.locating { try seeds.map(Address.init(seed:)) }
                warnings += node.warnings(aboutSeeds: addresses)
            }
            if RemoteSettings.formats[name]?.kind == .number, text.hasSuffix(".000") {
                warnings.append(node.error("'\(text)' is read as \(text.dropLast(4))"))
            }
            if text.contains("${") { warnings.append(node.error("variables are not expanded")) }
        }
    }
}
