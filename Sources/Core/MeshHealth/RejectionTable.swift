// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Counts, by sender, the data that failed a signature or a hash.
package struct RejectionTable: Sendable {
    private struct Entry {
        var total: Int = 0
        /// The rejections since the sender's last `quietPeriod`.
        var recent: Int = 0
        /// Those of them that no key rotation explains.
        var faults: Int = 0
        var cause: String = ""
        var at: Instant
    }

    static let sendersMax: Int = 64
    static let quietPeriod: Duration = .seconds(3600)
    private static let faultsForIssue: Int = 3
    private static let loggedInFull: Int = 10

    private var entries: [String: Entry] = [:]

    package init() {}

    package var totals: [String: Int] { entries.mapValues(\.total) }

    /// - Returns: the sender's recent count if this rejection should be logged. After the first
    ///   few, that is so only when the count doubles, so that no sender can flood the log.
    package mutating func add(_ cause: String, from sender: String, isFault: Bool, now: Instant)
        -> Int?
    {
        var entry: Entry = entries.removeValue(forKey: sender) ?? Entry(at: now)
        if entries.count >= Self.sendersMax, let oldest = entries.min(by: { $0.1.at < $1.1.at }) {
            entries[oldest.key] = nil
        }
        if now.since(entry.at) >= Self.quietPeriod { entry = Entry(total: entry.total, at: now) }
        entry.total += 1
        entry.recent += 1
        entry.at = now
        if isFault {
            entry.faults += 1
            entry.cause = cause
        }
        entries[sender] = entry
        let isLogged: Bool = entry.recent <= Self.loggedInFull || entry.recent.nonzeroBitCount == 1
        return isLogged ? entry.recent : nil
    }

    func issues(of server: String, at now: Instant) -> [HealthIssue] {
        entries.filter { $1.faults >= Self.faultsForIssue && now.since($1.at) < Self.quietPeriod }
            .sorted { $0.key < $1.key }
            .map { sender, entry in
                HealthIssue(
                    .dataRejected, server,
                    with: [
                        .servers: .text(sender), .count: .count(entry.faults),
                        .reason: .text(entry.cause),
                    ])
            }
    }
}
