// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshHealth

/// Derives the health of bridge connectors from their status records in one scope. Changes are
/// timed on this server's monotonic clock, so a wrong wall clock cannot affect the result.
struct ConnectorHistory: Sendable {
    private struct Entry {
        let record: ConnectorRecord
        let changedAt: Duration
        let retryingSince: Duration?
        /// A duplicate bridge may be long dead, so its record counts only once it changes.
        let isRelevant: Bool
    }

    private var entries: [String: Entry] = [:]
    private(set) var facts: [ConnectorFacts] = []

    /// - Parameter now: the server's uptime.
    mutating func observe(
        _ records: [ConnectorRecord], site: String, namespace: String, now: Duration
    ) {
        let previous: [String: Entry] = exchange(&entries, with: [:])
        for record in records {
            let key: String = "\(record.bridge)/\(record.connector)/\(record.isFromDuplicateBridge)"
            let last: Entry? = previous[key]
            let isSame: Bool = last?.record.status == record.status
            entries[key] = Entry(
                record: record,
                changedAt: isSame ? last?.changedAt ?? now : now,
                retryingSince: record.status?.state == .retrying ? last?.retryingSince ?? now : nil,
                isRelevant: !record.isFromDuplicateBridge
                    || last.map { $0.isRelevant || !isSame } == true)
        }
        let statuses: [ConnectorStatus] = entries.values.compactMap(Self.retimed)
        var byName: [String: ConnectorFacts] = [:]
        for (_, entry) in entries.sorted(by: { $0.key < $1.key }) where entry.isRelevant {
            let name: String = "\(site)/\(entry.record.bridge)/\(entry.record.connector)"
            Self.add(
                entry,
                to: &byName[name, default: ConnectorFacts(name: name, statusNamespace: namespace)],
                among: statuses, now: now)
        }
        facts = byName.values.sorted { $0.name < $1.name }
    }

    private static func add(
        _ entry: Entry, to facts: inout ConnectorFacts, among statuses: [ConnectorStatus],
        now: Duration
    ) {
        guard let status = retimed(entry) else {
            return facts.problems.append(.connectorUnreadable)
        }
        for problem in status.problems(among: statuses, nowMs: milliseconds(now))
        where !facts.problems.contains(problem.kind.code) {
            facts.problems.append(problem.kind.code)
        }
        if let since = entry.retryingSince {
            let lag: Duration = .seconds(min(max(status.lagSeconds, 0), 1e9))
            facts.failingFor = max(facts.failingFor, entry.changedAt - since, lag)
        }
        guard !entry.record.isFromDuplicateBridge else { return }
        (facts.silentFor, facts.deadLetters) = (now - entry.changedAt, status.deadLetters)
        facts.deliveredNamespaces = status.erasures?.namespaces ?? []
    }

    /// The status, dated by this server's uptime at its last change instead of the bridge's clock.
    private static func retimed(_ entry: Entry) -> ConnectorStatus? {
        var status: ConnectorStatus? = entry.record.status
        status?.updatedMs = milliseconds(entry.changedAt)
        return status
    }

    private static func milliseconds(_ time: Duration) -> UInt64 {
        UInt64(max(0, time / .milliseconds(1)))
    }
}

extension ConnectorProblem.Kind {
    fileprivate var code: HealthIssue.Code {
        switch self {
        case .stopped: .connectorStopped
        case .stale: .connectorSilent
        case .paused: .connectorPaused
        case .retrying: .connectorFailing
        case .noActive: .connectorStandby
        case .duplicate: .connectorDuplicate
        case .gap: .connectorGap
        case .reloadFailed, .warning: .connectorWarning
        case .deadLetters: .connectorDeadLetters
        }
    }
}
