// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication

/// A server's report on its declared settings. The article `SiteRecords` has the format.
package struct SettingsReceipt: Codable, Equatable, Sendable {
    package enum State: String, Codable, Sendable {
        case applied, partial, waiting, trying, held, failed
    }

    /// The `version(of:)` the declared values to which the receipt refers.
    package var version: String = Self.version(of: [:])
    package var state: State = .applied
    package var reason: String?
    /// The version of each single change that failed, which the neighbours then do not try.
    package var failed: [String] = []

    package init() {}

    package static func version(of values: [String: String]) -> String {
        let text: String = values.map { "\($0)=\($1)\0" }.sorted().joined()
        return Hex.encode(Array(Blake2b.hash(Array(text.utf8)).array.prefix(8)))
    }
}

/// Decides when a server tries the settings that are declared for it, and whether it keeps them.
package struct SettingsRollout: Sendable {
    /// The state that outlives the process. It must be on disk before a trial begins.
    package struct Progress: Codable, Equatable, Sendable {
        package var working: [String: String]
        var attempt: Attempt?
        /// The versions of the changes that have failed or been held, and are not tried separately.
        var blocked: Set<String> = []
        /// The versions of the changes that are on trial without the blocked ones.
        var separate: [String] = []
        /// The reason for each version that failed such a trial.
        var separateFailures: [String: String] = [:]

        package init(working: [String: String]) { self.working = working }
    }

    struct Attempt: Codable, Equatable, Sendable {
        let values: [String: String]
        /// The trials in a row that have begun and had no verdict.
        var unfinished: UInt8 = 0
        var failures: UInt8 = 0
        var failure: SettingsFailure?
        /// Whether the last trial needed the WAN, which was down before it.
        var wasOffline: Bool = false
    }

    package struct Facts: Sendable {
        package var met: Set<SettingsTrial.Condition> = []
        /// The codes of the server's health issues that concern clients.
        package var issues: Set<String> = []
        /// Whether any host has presented a token lately.
        package var hasClients: Bool = false
        /// Whether a former client is locked out. A quiet one takes long to become an issue.
        package var isRefusingClient: Bool = false
        package var isCentral: Bool = false
        /// Whether the mesh has a server that could meet the condition `wan`.
        package var hasWAN: Bool = false
        package var hasTurn: Bool = false
        /// The receipts of the neighbours that are up, by name.
        package var neighbours: [String: SettingsReceipt] = [:]

        package init() {}
    }

    package enum Action: Equatable, Sendable {
        /// Nothing is due soon.
        case rest
        case pause
        /// Claim or keep the site's turn.
        case needTurn
        /// Check the launch's values and restart with it, or else call `fail`.
        case begin(SettingsLaunch)
        case revert(SettingsLaunch)
    }

    /// One `fleet apply` signs several declarations, which should cause one restart.
    private static let settleTime: Duration = .seconds(2)
    /// A server without its WAN tries link settings after this long, as they may be the cure.
    private static let offlineWait: Duration = .seconds(600)
    private static let retryDelays: [Duration] = [2, 10, 60, 360].map { .seconds($0 * 60) }
    private static let unfinishedMax: UInt8 = 3
    private static let proxy: String = "mesh.proxy"

    package private(set) var progress: Progress
    package private(set) var receipt: SettingsReceipt = SettingsReceipt()
    /// The declared values of this process, including those that local settings override.
    package private(set) var running: [String: String]
    private let local: Set<String>
    private let defaults: [String: String]
    private var trial: SettingsTrial?
    private var declared: [String: String]?
    private var desired: [String: String] = [:]
    private var ignored: [String] = []
    private var lastChange: Duration = .zero
    /// The uptime at which `tryDirectLink` is due; nil if no declared proxy is in doubt.
    private var directTrialDue: Duration?

    /// - Parameter local: the names that the server's own flags, variables or file set.
    package init(
        _ progress: Progress, launch: SettingsLaunch, running: [String: String], local: Set<String>,
        defaults: [String: String]
    ) {
        self.progress = progress
        self.running = running
        self.local = local
        self.defaults = defaults
        trial = launch.trial
        receipt.state = trial == nil ? .waiting : .trying
        guard trial == nil else { return }
        self.progress.working = running
        if running[Self.proxy]?.isEmpty == false, !local.contains(Self.proxy) {
            directTrialDue = launch.failure == nil ? Self.offlineWait : Self.retryDelays.last
        }
        if let failure: SettingsFailure = launch.failure {
            fail(failure, uptime: .zero)
        } else if progress.attempt?.unfinished ?? 0 >= Self.unfinishedMax {
            let reason: String = "it stopped during \(Self.unfinishedMax) trials in a row"
            fail(SettingsFailure(reason, attemptsMax: 1), uptime: .zero)
        }
    }

    /// The values that this version allows an operator to set remotely.
    package static func accepted(_ values: [String: String]) -> [String: String] {
        values.reduce(into: [:]) {
            $0[$1.key] = try? RemoteSettings.check(name: $1.key, value: $1.value)
        }
    }

    /// Whether `step` would ignore its facts, which are costly to collect.
    package var isSettled: Bool { trial == nil && directTrialDue == nil && changes.isEmpty }

    /// The reason for a health issue. It lasts through further trials of the same values.
    package var problem: String? {
        let more: String = ignored.count > 1 ? " and \(ignored.count - 1) more" : ""
        return failureReason ?? ignored.first.map { "its version does not accept \($0)\(more)" }
    }

    /// A setting that this version does not accept stays as it is, and the others apply.
    package mutating func declare(_ values: [String: String], uptime: Duration) {
        guard values != declared else { return }
        declared = values
        desired = Self.accepted(values)
        ignored = values.keys.filter { desired[$0] == nil }.sorted()
        for name in ignored { desired[name] = running[name] }
        receipt.version = SettingsReceipt.version(of: values)
        lastChange = uptime
        if progress.attempt?.values != desired { progress.attempt = nil }
    }

    package mutating func step(_ facts: Facts, uptime: Duration) -> Action {
        switch trial?.verdict(facts, uptime: uptime) {
        case .open: return report(.trying, .needTurn)
        case .failed(let failure): return .revert(SettingsLaunch(failure: failure))
        case .passed:
            trial = nil
            progress.working = running
        case nil: break
        }
        if changes.isEmpty {
            running = desired
            progress = Progress(working: desired)
            return tryDirectLink(facts, uptime: uptime)
                ?? report(ignored.isEmpty ? .applied : .partial, .rest, reason: problem)
        }
        progress.separate = []
        progress.separateFailures = progress.separateFailures.filter {
            changeVersions.contains($0.key)
        }
        let (waited, isOnline) = (uptime - lastChange, facts.met.contains(.wan))
        var names: Set<String> = changes
        if let attempt: Attempt = progress.attempt, let failure: SettingsFailure = attempt.failure {
            let delay: Duration = Self.retryDelays.prefix(Int(attempt.failures)).last ?? .zero
            let isDue: Bool = waited >= delay || (attempt.wasOffline && isOnline)
            let isFinal: Bool = Int(attempt.failures) >= failure.attemptsMax ?? Int.max
            if isFinal || !isDue { names = separateLaterChanges(except: []) }
            if names.isEmpty { return report(.failed, .rest) }
        } else if let name: String = failedNeighbour(in: facts) {
            names = separateLaterChanges(except: facts.neighbours.values.flatMap(\.failed))
            if names.isEmpty {
                return report(.held, .rest, reason: "the same change failed on \(name)")
            }
        }
        var launch = SettingsLaunch(values: desired)
        for name in changes.subtracting(names) { launch.values?[name] = running[name] }
        launch.trial = SettingsTrial(changing: names, facts)
        let isOffline: Bool = !isOnline && launch.trial?.required.contains(.wan) == true
        if waited < Self.settleTime { return report(.waiting, .pause) }
        if isOffline, waited < Self.offlineWait {
            return report(.waiting, .rest, reason: "the other sites are unreachable")
        }
        guard facts.hasTurn else { return report(.waiting, .needTurn) }
        if names == changes {
            var attempt: Attempt = progress.attempt ?? Attempt(values: desired)
            attempt.unfinished = UInt8(clamping: Int(attempt.unfinished) + 1)
            attempt.wasOffline = isOffline
            progress.attempt = attempt
        } else {
            progress.separate = names.map(version(ofChange:))
            progress.blocked.formUnion(progress.separate)
        }
        return report(.trying, .begin(launch))
    }

    /// Ends the trial that `Action.begin` started.
    package mutating func fail(_ failure: SettingsFailure, uptime: Duration) {
        for version in progress.separate { progress.separateFailures[version] = failure.reason }
        guard var attempt: Attempt = progress.attempt, attempt.unfinished > 0 else { return }
        attempt.failure = failure
        attempt.failures = UInt8(clamping: Int(attempt.failures) + 1)
        attempt.unfinished = 0
        progress.attempt = attempt
        lastChange = uptime
    }

    /// A ticket's proxy has had no trial, and no correction can pass a wrong one. A shop that has
    /// never heard of the centre therefore tries without it. If that works, the proxy is a change.
    private mutating func tryDirectLink(_ facts: Facts, uptime: Duration) -> Action? {
        if facts.hasWAN || facts.isCentral { directTrialDue = nil }
        guard let due: Duration = directTrialDue, uptime >= due else { return nil }
        guard facts.hasTurn else { return report(.waiting, .needTurn) }
        directTrialDue = Self.retryDelays.last.map { uptime + $0 }
        var launch = SettingsLaunch(values: running.filter { $0.key != Self.proxy })
        launch.trial = SettingsTrial(requiring: [.listening, .uplink])
        return report(.trying, .begin(launch))
    }

    /// Notes which changes were blocked first, and returns the names of those declared since.
    private mutating func separateLaterChanges(except failed: [String]) -> Set<String> {
        progress.blocked.formIntersection(changeVersions)
        if progress.blocked.isEmpty { progress.blocked = Set(changeVersions) }
        let excluded: Set<String> = progress.blocked.union(failed)
        return changes.filter { !excluded.contains(version(ofChange: $0)) }
    }

    /// The names whose effective values would change.
    private var changes: Set<String> {
        Set(running.keys).union(desired.keys).subtracting(local).filter {
            running[$0] ?? defaults[$0] != desired[$0] ?? defaults[$0]
        }
    }

    private var failureReason: String? {
        progress.attempt?.failure?.reason ?? progress.separateFailures.values.min()
    }

    private var changeVersions: [String] { changes.map(version(ofChange:)).sorted() }

    private func version(ofChange name: String) -> String {
        SettingsReceipt.version(of: [name: desired[name] ?? ""])
    }

    private func failedNeighbour(in facts: Facts) -> String? {
        let own: Set<String> = Set(changeVersions)
        return facts.neighbours.filter { !own.isDisjoint(with: $1.failed) }.keys.min()
    }

    /// Values that have failed are reported as failed until they pass a trial.
    private mutating func report(
        _ state: SettingsReceipt.State, _ action: Action, reason: String? = nil
    ) -> Action {
        let haveAllFailed: Bool = progress.attempt?.failure != nil
        receipt.state = failureReason == nil ? state : .failed
        receipt.reason = failureReason ?? reason
        receipt.failed = haveAllFailed ? changeVersions : progress.separateFailures.keys.sorted()
        return action
    }
}
