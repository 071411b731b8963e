// SPDX-License-Identifier: Apache-2.0

/// A reason why a connector needs attention.
package struct ConnectorProblem: Codable, Equatable, Sendable {
    package enum Kind: String, Codable, CaseIterable, Sendable {
        case stopped, stale, paused, retrying
        case noActive = "no_active"
        case duplicate, gap
        case reloadFailed = "reload_failed"
        case warning
        case deadLetters = "dead_letters"
    }

    package let kind: Kind
    package let message: String
}

extension ConnectorStatus {
    package func isStale(nowMs: UInt64) -> Bool {
        state != .stopped && nowMs > updatedMs && nowMs - updatedMs > Self.staleAfterMs
    }

    /// The one rule behind `meshctl bridge status`, the metrics and the health issues.
    ///
    /// - Parameter site: the statuses of the same site, which may include this one.
    package func problems(among site: [ConnectorStatus], nowMs: UInt64) -> [ConnectorProblem] {
        let isLive = isLive(nowMs: nowMs)
        if secondary == true, !isLive { return [] }
        var problems: [ConnectorProblem] = []
        func add(_ kind: ConnectorProblem.Kind, _ message: String?) {
            if let message { problems.append(ConnectorProblem(kind: kind, message: message)) }
        }
        if state == .stopped {
            add(.stopped, "the bridge was stopped")
        } else if !isLive {
            add(.stale, "the bridge has not reported for over a minute")
        } else if state == .standby {
            let hasActive = site.contains {
                $0.connector == connector && $0.state != .standby && $0.isLive(nowMs: nowMs)
            }
            if !hasActive { add(.noActive, "the target is locked, but no bridge is active") }
        } else if pausedBy != nil {
            add(.paused, error ?? "paused")
        } else if state == .retrying {
            add(.retrying, error ?? "retrying")
        }
        if isLive {
            add(.duplicate, duplicate.map { "a second bridge of this name is running: \($0)" })
            add(.reloadFailed, reloadError.map { "the old settings remain in use: \($0)" })
            for message in (warnings ?? [:]).values.sorted() { add(.warning, message) }
        }
        // A secondary is a second bridge process of the same name. It shares the first one's report
        // of lost data (the gap) and dead letters, so those are listed only for the first.
        guard secondary != true else { return problems }
        add(.gap, gap?.summary)
        if deadLetters > 0 {
            add(.deadLetters, "\(deadLetters) dead letter\(deadLetters == 1 ? "" : "s")")
        }
        return problems
    }

    func isLive(nowMs: UInt64) -> Bool { state != .stopped && !isStale(nowMs: nowMs) }
}
