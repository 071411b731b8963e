// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshQuery

/// What a `fleet.yaml` declares. Each `line` locates an entry for errors, and is 0 in an export.
struct FleetFile {
    /// What can be set for the fleet, a group, a site or a server.
    struct Level {
        /// By dotted name, with the values as flags take them.
        var settings: [String: String] = [:]
        var upgrades: [String: String] = [:]
        /// The values that may have been misread. Only the reader sees their spelling.
        var warnings: [FleetFileError] = []
        var line: Int = 0
    }

    struct Site {
        var isCentral: Bool = false
        /// Whether a new server becomes a member only after `meshctl approve`.
        var needsApproval: Bool = false
        var servers: [String: Level] = [:]
        var groups: [String] = []
        var hosts: [String] = []
        var networks: [String] = []
        var level: Level = Level()
    }

    struct Namespace {
        var policy: PolicySettings
        var statesRetention: Bool = false
        var index: IndexDefinition?
        /// A JSON Schema, as JSON.
        var schema: [UInt8]?
        var line: Int = 0
    }

    struct Statement {
        var sql: String
        var parameters: [String] = []
        var line: Int = 0
    }

    struct Channel {
        var publishers: Int = 1
        var line: Int = 0
    }

    /// Gives each of some sites a token of its own.
    struct TokenGrant {
        /// Names, `group:NAME`, or `*` for every site that is not central.
        var sites: [String]
        var allow: [String]
        var days: Int?
        var line: Int = 0
    }

    /// Sorted, without repeats.
    var seeds: [Address] = []
    /// What the TLS authority may certify, besides private names.
    var domains: [String] = []
    var domainsLine: Int?
    var level: Level = Level()
    var groups: [String: Level] = [:]
    var sites: [String: Site] = [:]
    var namespaces: [String: Namespace] = [:]
    var statements: [String: Statement] = [:]
    var channels: [String: Channel] = [:]
    /// By the token's name. A name has several grants if sites differ; no site is in two of them.
    var tokens: [String: [TokenGrant]] = [:]

    var levels: [Level] {
        [level] + groups.values + sites.values.flatMap { [$0.level] + Array($0.servers.values) }
    }

    /// The sorted names of the sites that a grant selects.
    func sites(of grant: TokenGrant) -> [String] {
        Set(grant.sites.flatMap(sites(selectedBy:))).sorted()
    }

    private func sites(selectedBy selector: String) -> [String] {
        if selector == "*" { return sites.filter { !$0.value.isCentral }.map(\.key) }
        guard selector.hasPrefix("group:") else { return [selector] }
        let group = String(selector.trimmingPrefix("group:"))
        return sites.filter { $0.value.groups.contains(group) }.map(\.key)
    }
}

/// A mistake in a fleet file, or an entry that the mesh cannot accept.
struct FleetFileError: Error, Equatable {
    let reason: String
    let line: Int

    init(_ reason: String, line: Int) {
        self.reason = reason
        self.line = line
    }
}

extension Dictionary where Key: Comparable {
    var sortedByKey: [Element] { sorted { $0.key < $1.key } }
}
