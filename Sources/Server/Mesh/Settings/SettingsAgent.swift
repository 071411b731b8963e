// SPDX-License-Identifier: Apache-2.0

internal import Logging
package import MeshAPI
internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshIdentity
internal import MeshMembership
package import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// The program that reads a node's settings, and can start it again with others.
package protocol SettingsHost: Sendable {
    var launch: SettingsLaunch { get }
    var saved: SavedSettings { get }
    /// The server's own settings, without secrets.
    var local: [SettingsView.Entry] { get }
    var defaults: [String: String] { get }
    var isListening: Bool { get async }

    /// Says why the server would not start with these declared values; nil if it would.
    func obstacle(to values: [String: String]) async -> SettingsFailure?
}

/// Gives the `SettingsRollout` its facts, and performs its actions.
struct SettingsAgent: Sendable {
    private let host: any SettingsHost
    private let sources: HealthSources
    private let turns: SiteTurns
    private let process: HostProcess
    private let hub: ChangeHub
    private let lifecycle: Lifecycle
    private let directory: DataDirectory
    private let logger: Logger
    private let receipts: StatusRecords<SettingsReceipt>
    private var rollout: SettingsRollout
    private var saved: SavedSettings
    private var known: FleetState

    private var store: StoreReader { sources.fleet.store }
    private var own: Certificate { store.identity.certificate }
    private var uptime: Duration { sources.clock.uptime }

    init(
        host: any SettingsHost, writer: StoreWriter, sources: HealthSources,
        turns: SiteTurns, process: HostProcess, hub: ChangeHub,
        lifecycle: Lifecycle, directory: DataDirectory, logger: Logger
    ) {
        self.host = host
        self.sources = sources
        self.turns = turns
        self.process = process
        self.hub = hub
        self.lifecycle = lifecycle
        self.directory = directory
        self.logger = logger
        receipts = StatusRecords(writer)
        saved = host.saved
        known = saved.state(under: writer.reader.identity.root)
        rollout = SettingsRollout(
            saved.progress, launch: host.launch,
            running: host.launch.values ?? saved.progress.working,
            local: Set(host.local.map(\.name)), defaults: host.defaults)
        // The turn lasts until the neighbours can read the outcome of the trial.
        turns.want(.settings, host.launch.trial != nil || host.launch.failure != nil)
        show()
    }

    /// Runs until the task is cancelled. Blocks on the disk.
    mutating func run() async {
        let (receipts, hub, clock) = (receipts, hub, sources.clock)
        await receipts.follow(hub, on: clock, step: { await step() })
    }

    /// Returns whether another step is due soon.
    private mutating func step() async -> Bool {
        guard await host.isListening || uptime >= SettingsTrial.timeout else { return true }
        for change in store.fleetConfig.state.settingsChanges(of: own) { known.insert(change) }
        rollout.declare(known.settings(of: own), uptime: uptime)
        let facts: SettingsRollout.Facts = rollout.isSettled ? .init() : await facts()
        guard !Task.isCancelled, !lifecycle.shouldStop else { return false }
        let action: SettingsRollout.Action = rollout.step(facts, uptime: uptime)
        if case .revert(let launch) = action {
            logger.log(
                .settingsWrong, "Going back to the last working settings",
                metadata: ["reason": "\(launch.failure?.reason ?? "")"])
            lifecycle.requestRestart(with: launch)
            return false
        }
        let isSaved: Bool = save()
        await report()
        guard case .begin(let launch) = action else {
            turns.want(.settings, action == .needTurn)
            return action != .rest
        }
        let obstacle: SettingsFailure? =
            isSaved
            ? await host.obstacle(to: launch.values ?? [:])
            : SettingsFailure("it cannot write to its data directory")
        if let obstacle {
            rollout.fail(obstacle, uptime: uptime)
        } else {
            logger.log(.settingsRead, "Restarting to try the declared settings")
            lifecycle.requestRestart(with: launch)
        }
        return true
    }

    private mutating func save() -> Bool {
        var next: SavedSettings = saved
        next.progress = rollout.progress
        let changes: [FleetChange] = known.settingsChanges(of: own)
        let isNeeded: Bool = !saved.changes.isEmpty || changes.contains { $0.declaration != nil }
        next.changes = isNeeded ? changes.map { Hex.encode($0.encoded) } : []
        if next != saved, store.suspension == nil,
            store.attempt("save the declared settings", { try next.save(in: directory) }) != nil
        {
            saved = next
        }
        return next == saved
    }

    private func show() {
        process.show(view)
        sources.clients.record(unappliedSettings: rollout.problem)
    }

    private func report() async {
        show()
        guard store.suspension == nil else { return }
        await store.attempt("report the state of the settings") {
            try await receipts.publish(rollout.receipt)
        }
    }

    private func facts() async -> SettingsRollout.Facts {
        var facts = SettingsRollout.Facts()
        // A neighbour writes its receipt before it ends its turn, so the turn must be read first.
        facts.hasTurn = turns.holds(.settings)
        guard await host.isListening else { return SettingsRollout.Facts() }
        let snapshot: NodeSnapshot = await sources.fleet.engine.snapshot()
        let hasCheckedURLs: Bool = sources.clients.hasCheckedURLs
        let (members, clients) = (snapshot.currentMembers, sources.clients.facts)
        let neighbours: [Member] = members.filter { $0.site == store.site }
        let remote: [Member] = members.filter { $0.isCentral != own.ticket.isCentral }
        facts.isCentral = own.ticket.isCentral
        facts.hasWAN = !remote.isEmpty
        let issues: [HealthIssue] = clients.issues(of: own.ticket.fullName, at: snapshot.at)
            .filter { StepVerdict.canBring(cause: $0.text(.cause)) }
        facts.issues = Set(issues.map(\.code.rawValue))
        facts.isRefusingClient = clients.requests.isRefusingKnownHost
        facts.hasClients = !clients.requests.knownHosts.isEmpty
        let conditions: [SettingsTrial.Condition: Bool] = [
            .listening: true,
            .ready: await sources.readiness.unreadyReason() == nil,
            .urls: hasCheckedURLs,
            .neighbour: neighbours.contains(where: \.isLinked),
            .wan: facts.isCentral
                ? remote.contains { $0.state == .alive } : snapshot.centre == .reachable,
            .uplink: snapshot.peers.contains {
                $0.certificate.ticket.isCentral && $0.origin.carrier == nil
            },
        ]
        facts.met = Set(conditions.filter(\.value).keys)
        for member in neighbours where member.isLinked || member.state != .away {
            store.attempt("read the state of a neighbour's settings") {
                guard let name = try store.certificates.latest(of: member.node)?.ticket.fullName
                else { return }
                facts.neighbours[name] = try receipts.value(of: member.node, at: member.site)
            }
        }
        return facts
    }

    private var view: SettingsView {
        let declarations: [Declaration] = known.settingsChanges(of: own).compactMap(\.declaration)
        var entries: [String: SettingsView.Entry] = [:]
        for (name, value) in host.defaults {
            entries[name] = SettingsView.Entry(name: name, value: value, source: "default")
        }
        for (name, value) in rollout.running {
            let source: String? = declarations.last { $0.values[name] == value }?.subject
                .description
            entries[name] = SettingsView.Entry(
                name: name, value: value, source: source ?? "last working")
        }
        for entry in host.local { entries[entry.name] = entry }
        for (name, value) in known.settings(of: own) where entries[name]?.value != value {
            entries[name, default: SettingsView.Entry(name: name, value: nil, source: "default")]
                .declared = value
        }
        return SettingsView(
            status: rollout.receipt.state.rawValue, reason: rollout.receipt.reason,
            settings: entries.values.sorted { $0.name < $1.name })
    }
}
