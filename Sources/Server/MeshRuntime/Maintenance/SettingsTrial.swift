// SPDX-License-Identifier: Apache-2.0

internal import MeshContent

/// Why declared settings are not in use.
package struct SettingsFailure: Codable, Equatable, Sendable {
    package let reason: String
    /// Limits the attempts with settings that keep clients out for the length of each trial.
    let attemptsMax: Int?

    package init(_ reason: String, attemptsMax: Int? = nil) {
        self.reason = reason
        self.attemptsMax = attemptsMax
    }
}

/// What a server must show after a start with new settings, before it keeps them.
package struct SettingsTrial: Codable, Equatable, Sendable {
    package enum Condition: String, Codable, CaseIterable, Sendable {
        case listening, ready
        /// The server has checked its URLs for long enough to report one that fails.
        case urls
        case neighbour
        /// A shop reaches the centre, or the centre reaches a shop.
        case wan
        /// The server has its own link to the centre. Any other path would hide a wrong proxy.
        case uplink

        fileprivate var failure: SettingsFailure {
            switch self {
            case .listening: SettingsFailure("it did not open its ports", attemptsMax: 2)
            case .ready: SettingsFailure("it did not become ready for clients", attemptsMax: 2)
            case .urls: SettingsFailure("clients could not use its URLs", attemptsMax: 1)
            case .neighbour: SettingsFailure("it lost the other servers of its site")
            case .wan: SettingsFailure("it lost the other sites")
            case .uplink: SettingsFailure("it did not reach the centre")
            }
        }
    }

    enum Verdict: Equatable {
        case open, passed
        case failed(SettingsFailure)
    }

    /// This exceeds the minute for which a server may be catching up after a start.
    package static let timeout: Duration = .seconds(90)
    /// A server that crashes at once must not have kept its settings by then.
    package static let durationMin: Duration = .seconds(3)

    package private(set) var required: Set<Condition>
    /// Nil if no issue counts as new. An earlier version may have begun the trial.
    private var issuesBefore: Set<String>?
    /// Whether the server has clients that the changed settings could lock out.
    private var concernsClients: Bool?
    private var wasRefusingClient: Bool?

    init(requiring required: Set<Condition>) { self.required = required }

    /// Requires what worked before and the changed settings can break. Links to other sites are
    /// required even if they were down, because no correction could arrive without them.
    init(changing names: some Collection<String>, _ facts: SettingsRollout.Facts) {
        func changes(_ prefixes: String...) -> Bool {
            names.contains { prefixes.contains(where: $0.hasPrefix) }
        }
        issuesBefore = facts.issues
        concernsClients =
            facts.hasClients && changes("http.", "site.", "content.listen", "content.open")
        wasRefusingClient = facts.isRefusingClient || facts.issues.contains("requests_refused")
        required = facts.met.intersection([.ready]).union([.listening])
        if changes("http.listen", "http.urls", "http.hosts", "http.plaintext", "site.") {
            required.insert(.urls)
        }
        guard changes("mesh.", "discovery.") else { return }
        if facts.met.contains(.neighbour) { required.insert(.neighbour) }
        guard facts.hasWAN else { return }
        required.insert(.wan)
        if changes("mesh.proxy"), !facts.isCentral { required.insert(.uplink) }
    }

    func verdict(_ facts: SettingsRollout.Facts, uptime: Duration) -> Verdict {
        let unmet: Set<Condition> = required.subtracting(facts.met)
        let step = StepVerdict(
            isRunning: unmet.isDisjoint(with: [.listening, .ready, .urls]),
            isReporting: unmet.isEmpty, issues: facts.issues,
            before: issuesBefore ?? StepVerdict.clientIssues)
        switch step {
        case .succeeded:
            guard concernsClients == true else {
                return uptime < Self.durationMin ? .open : .passed
            }
            guard facts.isRefusingClient else {
                return uptime < StepVerdict.observationTime ? .open : .passed
            }
            if uptime < Self.timeout { return .open }
            let failure = SettingsFailure("it refused a former client", attemptsMax: 2)
            return wasRefusingClient == true ? .passed : .failed(failure)
        case .failed(let issue):
            if uptime < StepVerdict.observationTime { return .open }
            let failure = SettingsFailure("it had the new issue \(issue)", attemptsMax: 2)
            return .failed(issue == "url_failing" ? Condition.urls.failure : failure)
        case .pending, .postponed:
            let first: Condition = Condition.allCases.first(where: unmet.contains) ?? .listening
            return uptime < Self.timeout ? .open : .failed(first.failure)
        }
    }
}

/// What a server tells the process that replaces it. This is never stored, so a start after a
/// crash or a power cut has the last working settings.
package struct SettingsLaunch: Codable, Equatable, Sendable {
    /// The declared settings to start with; nil for the last working ones.
    package var values: [String: String]?
    package var trial: SettingsTrial?
    /// The outcome of the trial that has just ended.
    package var failure: SettingsFailure?

    package init(values: [String: String]? = nil, failure: SettingsFailure? = nil) {
        self.values = values
        self.failure = failure
    }
}
