// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// The sites' groups, the seeds and the declarations, merged from operators' `FleetChange`s.
///
/// Each setting is a last-writer-wins register, so order and repetition make no difference.
package struct FleetState: Equatable, Sendable {
    private struct Membership: Equatable {
        var latest: FleetChange
        /// Whether any change added the site, including a superseded one.
        var wasAdded: Bool
    }

    /// Every change, superseded ones included, by its hash.
    package private(set) var changes = ShardedDictionary<Digest, FleetChange>()
    /// By site, then by group.
    private var memberships = ShardedDictionary<String, [String: Membership]>()
    package private(set) var seedChange: FleetChange?
    private var topics = ShardedDictionary<FleetChange.Register, FleetChange>()
    private var successions = ShardedDictionary<FleetChange.Register, Succession<FleetChange>>()

    /// Merges changes. The caller has checked that they are valid.
    package init(_ changes: [FleetChange] = []) {
        for change in changes { insert(change) }
    }

    /// Merges one valid change.
    ///
    /// - Returns: whether it is new.
    @discardableResult
    package mutating func insert(_ change: FleetChange) -> Bool {
        let id: Digest = change.id
        guard changes[id] == nil else { return false }
        changes.set(change, for: id)
        let register: FleetChange.Register = change.setting.register
        var succession: Succession<FleetChange> = succession(of: change.setting)
        // A second reference would make each insertion copy the register's whole history.
        successions.set(Succession(), for: register)
        succession.insert(change)
        successions.set(succession, for: register)
        if change.isClaim { return true }
        switch change.setting {
        case .membership(let group, let site, let isMember):
            var groups: [String: Membership] = memberships[site] ?? [:]
            var entry = groups[group] ?? Membership(latest: change, wasAdded: false)
            if change.supersedes(entry.latest) { entry.latest = change }
            entry.wasAdded = entry.wasAdded || isMember
            groups[group] = entry
            memberships.set(groups, for: site)
        case .seeds:
            if seedChange.map(change.supersedes) ?? true { seedChange = change }
        case .declaration:
            if topics[register].map(change.supersedes) ?? true { topics.set(change, for: register) }
        }
        return true
    }

    package mutating func merge(_ other: FleetState) {
        for (id, change) in other.changes where changes[id] == nil { insert(change) }
    }

    package var seeds: [Address] {
        if case .seeds(let seeds) = seedChange?.setting { seeds } else { [] }
    }

    /// The change that a new one of the same setting must supersede.
    package func latest(of setting: FleetChange.Setting) -> FleetChange? {
        switch setting {
        case .membership(let group, let site, _): memberships[site]?[group]?.latest
        case .seeds: seedChange
        case .declaration: topics[setting.register]
        }
    }

    /// The changes of a setting's register.
    package func succession(of setting: FleetChange.Setting) -> Succession<FleetChange> {
        successions[setting.register] ?? Succession()
    }

    /// Whether a setting's register has conflicting changes, which the next change settles.
    package func isContested(_ setting: FleetChange.Setting) -> Bool {
        succession(of: setting).isContested
    }

    package var contested: Set<FleetChange.Register> {
        Set(successions.lazy.filter(\.value.isContested).map(\.key))
    }

    /// Whether the version after `root` clears a declaration because its signer could read none.
    package func isOverlooked(by next: RootDocument, after root: RootDocument) -> Bool {
        next.version == root.version + 1
            && !next.allowlist.contains(Declaration.reviewMark(after: root))
            && topics.contains { !$0.value.isValid(under: next) }
    }

    /// The declarations in force that have values, sorted by topic and subject.
    package var declarations: [Declaration] {
        topics.compactMap(\.value.declaration).filter { !$0.values.isEmpty }
            .sorted { ($0.topic, $0.subject) < ($1.topic, $1.subject) }
    }

    /// The values of a topic for exactly this subject.
    package func declared(_ topic: String, for subject: Declaration.Subject) -> [String: String] {
        topics[.topic(topic, subject)]?.declaration?.values ?? [:]
    }

    /// The values of a topic for one server. For each name, the narrowest subject wins.
    package func effective(
        _ topic: String, site: String, node: String, groups: [String]
    ) -> [String: String] {
        Declaration.Subject.including(site: site, node: node, groups: groups)
            .reduce(into: [:]) { $0.merge(declared(topic, for: $1)) { _, narrower in narrower } }
    }

    /// The groups that changes name for a site, and whether it belongs to each.
    package func groups(of site: String) -> [String: Bool] {
        memberships[site]?.mapValues(\.latest.isAddition) ?? [:]
    }

    /// Identifies the changes that decide a site's groups; zero if there are none.
    package func groupsVersion(of site: String) -> Digest {
        guard let entries = memberships[site] else { return .zero }
        return Blake2b.hash(entries.values.map(\.latest.id).sorted().flatMap(\.array))
    }

    package func withCurrentGroups(_ certificate: Certificate) -> Certificate {
        let ticket = certificate.ticket
        return certificate.overriding(groups: ticket.isCentral ? [:] : groups(of: ticket.site))
    }

    /// Returns the certificate with every group that its server has ever belonged to.
    ///
    /// Incoming records are validated against the result. Its groups only grow, so all servers
    /// accept the same records whether they receive them before or after a removal.
    package func withPastGroups(_ certificate: Certificate) -> Certificate {
        let ticket = certificate.ticket
        let entries = ticket.isCentral ? nil : memberships[ticket.site]
        return certificate.overriding(
            groups: entries?.compactMapValues { $0.wasAdded ? true : nil } ?? [:])
    }

    /// Whether a server's site was removed from a scope's group.
    package func withdraws(_ scope: Scope, from ticket: Ticket) -> Bool {
        guard case .group(let group) = scope.audience, !ticket.isCentral else { return false }
        return memberships[ticket.site]?[group]?.latest.isAddition == false
    }
}

extension Scope {
    /// Whether the audience is a group, so that fleet changes decide who replicates the scope.
    package var hasGroupAudience: Bool { if case .group = audience { true } else { false } }
}
