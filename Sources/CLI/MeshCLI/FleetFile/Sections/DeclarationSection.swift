// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshCore
import MeshReplication
import MeshTrust

/// Settings, upgrade hours, and the hosts and networks of sites.
///
/// The values of a site or server that the file omits are left alone, since it is removed whole.
struct DeclarationSection: FleetSection {
    private typealias Entry = (declaration: Declaration, line: Int)

    private static let siteTopic: String = "site"
    private static var levelTopics:
        KeyValuePairs<String, WritableKeyPath<FleetFile.Level, [String: String]>>
    {
        [RemoteSettings.topic: \.settings, "upgrades": \.upgrades]
    }

    private let mesh: ManagedMesh

    init(observing mesh: ManagedMesh) { self.mesh = mesh }

    func export(into file: inout FleetFile) {
        for declaration in mesh.state.declarations {
            let values: [String: String] = declaration.values
            if declaration.topic == Self.siteTopic, case .site(let site) = declaration.subject {
                let lists: [String: [String]] = values.mapValues {
                    $0.split(separator: ",").map(String.init)
                }
                file.sites[site]?.hosts = lists["hosts"] ?? []
                file.sites[site]?.networks = lists["networks"] ?? []
            }
            for (topic, path) in Self.levelTopics where topic == declaration.topic {
                switch declaration.subject {
                case .fleet: file.level[keyPath: path] = values
                case .group(let group): file.groups[group, default: .init()][keyPath: path] = values
                case .site(let site): file.sites[site]?.level[keyPath: path] = values
                case .server(let site, let node):
                    file.sites[site]?.servers[node]?[keyPath: path] = values
                }
            }
        }
    }

    func steps(toward file: FleetFile) throws -> [FleetStep] {
        var subjects: [FleetStep.Action: [String]] = [:]
        var risks: [FleetStep.Action: [String]] = [:]
        var routine: [String] = []
        var changes: [FleetChange.Setting] = []
        for (wanted, line) in entries(of: file) {
            let old: [String: String] = mesh.state.declared(wanted.topic, for: wanted.subject)
            let isContested: Bool = mesh.state.isContested(.declaration(wanted))
            guard old != wanted.values || isContested else { continue }
            // A lost host or network locks clients out, whereas a setting has a trial.
            let isGuarded: Bool = wanted.topic == Self.siteTopic
            let next = Declaration(
                topic: wanted.topic, subject: wanted.subject,
                values: mesh.prunes || !isGuarded
                    ? wanted.values : old.merging(wanted.values) { $1 })
            if let problem = next.problem { throw FleetFileError(problem, line: line) }
            changes.append(.declaration(next))
            let title: String =
                wanted.topic == Self.siteTopic
                ? "\(wanted.subject)" : "\(wanted.topic) of \(wanted.subject)"
            for (action, text) in Self.differences(from: old, to: wanted.values) {
                if action == .remove, !isGuarded {
                    routine.append("\(title): \(text)")
                } else {
                    subjects[action, default: []].append("\(title): \(text)")
                }
            }
            let was: String? = old["http.listen"]
            if let listen = wanted.values["http.listen"], listen != was, Self.isLocal(listen) {
                risks[was == nil ? .add : .change, default: []].append(
                    "\(title): http.listen \(listen) cuts off the clients on other hosts")
            }
            if isContested {
                subjects[.change, default: []].append("\(title): settle concurrent changes")
            }
        }
        reportFailedSettings(unchangedBy: changes)
        // The first of these steps signs the final values, so that servers restart only once.
        var reset = FleetStep(.remove, routine) { [changes] in try await mesh.sign(changes) }
        reset.isRoutine = true
        let actions: [FleetStep.Action] = [.add, .change, .remove]
        let steps: [FleetStep] = actions.map { [changes] action in
            FleetStep(action, subjects[action] ?? [], risks: risks[action] ?? []) {
                try await mesh.sign(changes)
            }
        }
        return steps + [reset]
    }

    private func reportFailedSettings(unchangedBy changes: [FleetChange.Setting]) {
        let changed: Set<FleetChange.Register> = Set(changes.map(\.register))
        let failed: [FleetOverview.Server] = mesh.servers.filter {
            ["failed", "partial"].contains($0.settingsStatus?.rawValue ?? "")
                && !Declaration.Subject.including(site: $0.site, node: $0.node, groups: $0.groups)
                    .contains { subject in changed.contains(.topic(RemoteSettings.topic, subject)) }
        }
        guard !failed.isEmpty else { return }
        mesh.leaveUnresolved(
            "declared settings are not in force at \(failed.names) (run: meshctl fleet status)")
    }

    private static func isLocal(_ listen: String) -> Bool {
        let host: String = Address(listen)?.bareHost ?? listen
        return ["none", "localhost", "::1"].contains(host) || host.hasPrefix("127.")
    }

    private static func differences(from old: [String: String], to new: [String: String])
        -> [(FleetStep.Action, String)]
    {
        Set(old.keys).union(new.keys).sorted().compactMap { name in
            switch (old[name], new[name]) {
            case (nil, let value?): (.add, "\(name) \(value)")
            case (let value?, nil): (.remove, "\(name) \(value)")
            case (let was?, let value?) where was != value:
                (.change, "\(name) \(value) (was \(was))")
            default: nil
            }
        }
    }

    /// Narrow subjects come first, so that an exception is in place before the rule it overrides.
    private func entries(of file: FleetFile) -> [Entry] {
        var levels: [Declaration.Subject: FleetFile.Level] = [.fleet: file.level]
        var addresses: [Entry] = []
        for case .group(let group) in mesh.state.declarations.map(\.subject) {
            levels[.group(group)] = .init()
        }
        for (name, level) in file.groups { levels[.group(name)] = level }
        for (name, site) in file.sites.sortedByKey {
            levels[.site(name)] = site.level
            for (node, level) in site.servers { levels[.server(site: name, node: node)] = level }
            addresses.append(
                (
                    Declaration(
                        topic: Self.siteTopic, subject: .site(name), values: site.addresses),
                    site.level.line
                ))
        }
        return addresses
            + levels.sortedByKey.reversed().flatMap { subject, level in
                Self.levelTopics.map { topic, path -> Entry in
                    (
                        Declaration(topic: topic, subject: subject, values: level[keyPath: path]),
                        level.line
                    )
                }
            }
    }
}

extension FleetFile.Site {
    /// The hosts and networks, as the values of a declaration.
    var addresses: [String: String] {
        ["hosts": hosts, "networks": networks].compactMapValues {
            $0.isEmpty ? nil : $0.joined(separator: ",")
        }
    }
}
