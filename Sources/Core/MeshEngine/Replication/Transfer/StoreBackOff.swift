// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Keeps anti-entropy from fetching logs over and over while the store cannot write them.
///
/// Unlike those in `LogWaits`, these logs wait for the same thing, so they share their pauses.
struct StoreBackOff {
    private struct Group {
        let shortest: Duration
        let longest: Duration
        var logs: Set<LogName> = []
        var pause: Duration = .zero
        var end: Instant?

        mutating func hold(_ log: LogName, now: Instant) {
            if logs.isEmpty {
                let isRelapse: Bool =
                    end.map { now.since($0) < StoreBackOff.relapseWindow } ?? false
                pause = isRelapse ? min(pause * 2, longest) : shortest
                end = now.advanced(by: pause)
            }
            logs.insert(log)
        }

        mutating func expire(now: Instant) -> Bool {
            guard !logs.isEmpty, let end, end <= now else { return false }
            logs = []
            return true
        }
    }

    /// A failure this soon after a pause belongs to the same outage, and doubles the pause.
    private static let relapseWindow: Duration = .seconds(30)

    private let limit: Int
    private var application = Group(shortest: .seconds(1), longest: .seconds(300))
    /// A full disk has a reserve for system records, but they fail in a transaction with others.
    /// So they are retried at other times.
    private var system = Group(shortest: .milliseconds(400), longest: .seconds(60))

    init(limit: Int) { self.limit = limit }

    /// The logs that peers should not send at present.
    var logs: Set<LogName> { application.logs.union(system.logs) }

    var isPaused: Bool { !application.logs.isEmpty || !system.logs.isEmpty }

    func holds(_ log: LogName) -> Bool {
        application.logs.contains(log) || system.logs.contains(log)
    }

    /// Adds a log that the store has failed to write, and starts a pause unless one is running.
    ///
    /// - Returns: false if there is no room for the log, which every round then fetches.
    mutating func hold(_ log: LogName, now: Instant) -> Bool {
        guard application.logs.count + system.logs.count < limit else { return holds(log) }
        if log.scope.isOfMesh {
            system.hold(log, now: now)
        } else {
            application.hold(log, now: now)
        }
        return true
    }

    /// Ends the pauses whose time is up, and returns whether there were any.
    mutating func expire(now: Instant) -> Bool {
        let hasEnded: Bool = application.expire(now: now)
        return system.expire(now: now) || hasEnded
    }

    mutating func reset() { self = Self(limit: limit) }
}
