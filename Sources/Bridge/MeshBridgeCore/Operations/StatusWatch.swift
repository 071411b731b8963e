// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Tells which processes still report, by watching their status records change. It compares no
/// timestamps, because another host's clock may be wrong.
package struct StatusWatch: Sendable {
    package static let silenceMax: Duration = .milliseconds(ConnectorStatus.staleAfterMs)

    private var seen: [String: (status: ConnectorStatus, since: Duration)] = [:]

    package init() {}

    /// Returns the statuses that are neither stopped nor known to be stale. `now` is monotonic.
    package mutating func live(among statuses: [ConnectorStatus], now: Duration)
        -> [ConnectorStatus]
    {
        let earlier = exchange(&seen, with: [:])
        var live: [ConnectorStatus] = []
        for status in statuses where status.state != .stopped {
            let key: String =
                status.secondary == true ? status.keys.secondaryStatus : status.keys.status
            let since: Duration =
                earlier[key].flatMap { $0.status == status ? $0.since : nil } ?? now
            seen[key] = (status, since)
            if now - since < Self.silenceMax { live.append(status) }
        }
        return live
    }
}
