// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// The logs whose next commit cannot be stored at present, each with its own exponential back-off.
///
/// A paused log is not requested, and peers are asked not to send it. The other logs of its scope
/// keep replicating. It resumes when its dependency arrives or its back-off ends.
package struct PausedLogs: Sendable {
    package enum Cause: Hashable, Sendable {
        /// A dependency is missing, which replication will deliver.
        case waits(Dependency)
        /// The commit was refused, and only another certificate or an upgrade can change that.
        case blocked(Refusal)
    }

    package struct Entry: Sendable {
        package let cause: Cause
        package let since: Instant
        package let attempts: Int
        /// When the back-off ends.
        package let due: Instant
    }

    private static let waitsDelays: ClosedRange<Duration> = .seconds(1) ... .seconds(300)
    private static let blockedDelays: ClosedRange<Duration> = .seconds(60) ... .seconds(3600)

    private var entries: [LogName: Entry] = [:]
    private let limit: Int

    init(limit: Int) { self.limit = limit }

    package var all: [LogName: Entry] { entries }

    /// - Returns: false if the table is full, in which case every round requests the log again.
    mutating func pause(_ log: LogName, _ cause: Cause, now: Instant) -> Bool {
        let old = entries[log]
        guard old != nil || entries.count < limit else { return false }
        if let old, now < old.due {
            // A peer sent the log unrequested during the pause, which does not count as an attempt.
            entries[log] = Entry(
                cause: cause, since: old.since, attempts: old.attempts, due: old.due)
            return true
        }
        let attempts = (old?.attempts ?? 0) + 1
        let delays: ClosedRange<Duration> =
            if case .waits = cause { Self.waitsDelays } else { Self.blockedDelays }
        let delay = min(delays.lowerBound * (1 << min(attempts - 1, 16)), delays.upperBound)
        entries[log] = Entry(
            cause: cause, since: old?.since ?? now, attempts: attempts,
            due: now.advanced(by: delay))
        return true
    }

    /// Resumes a log that has advanced, and the logs that were waiting for it.
    ///
    /// - Returns: whether any of the latter resumed, so that they should be requested.
    mutating func advanced(_ log: LogName, to frontier: UInt64) -> Bool {
        entries[log] = nil
        var hasResumed = false
        for (waiting, entry) in entries {
            if case .waits(.record(log, let sequence)) = entry.cause, sequence <= frontier {
                entries[waiting] = nil
                hasResumed = true
            }
        }
        return hasResumed
    }

    /// Resumes logs after a policy, certificate or revocation has arrived.
    ///
    /// - Returns: whether any resumed, so that they should be requested.
    mutating func resume(where isReady: (LogName, Cause) -> Bool) -> Bool {
        let count = entries.count
        entries = entries.filter { !isReady($0.key, $0.value.cause) }
        return entries.count != count
    }

    func paused(now: Instant) -> Set<LogName> {
        Set(entries.filter { $0.value.due > now }.keys)
    }

    func isPaused(_ log: LogName, now: Instant) -> Bool {
        entries[log].map { $0.due > now } ?? false
    }
}
