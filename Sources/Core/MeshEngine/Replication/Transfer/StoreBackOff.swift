// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Keeps anti-entropy from fetching logs over and over while the store cannot write them.
///
/// A failing store affects all logs, so application logs share a back-off, as do system logs.
struct StoreBackOff {
    private struct Group {
        let shortest: Duration
        let longest: Duration
        var logs: Set<LogName> = []
        var links: Set<LinkID> = []
        var pause: Duration = .zero
        var start: Instant?

        mutating func add(_ log: LogName, from link: LinkID, now: Instant) {
            if start == nil { (start, pause) = (now, min(max(pause * 2, shortest), longest)) }
            logs.insert(log)
            links.insert(link)
        }

        mutating func stored() { if start == nil { pause = .zero } }

        mutating func expire(isDiskFailing: Bool, now: Instant) -> Set<LinkID> {
            let wait: Duration = isDiskFailing ? pause : min(pause, StoreBackOff.pollInterval)
            guard let began = start, now.since(began) >= wait else { return [] }
            (logs, start) = ([], nil)
            return exchange(&links, with: [])
        }
    }

    /// The longest pause unless the disk has failed. The engine is told when a disk recovers, but
    /// must retry to learn that any other failure has ended.
    private static let pollInterval: Duration = .seconds(10)

    private let limit: Int
    private var application = Group(shortest: .seconds(1), longest: .seconds(300))
    /// System logs are retried on their own schedule. A full disk has space reserved for them,
    /// which does not help if they share a transaction with application records.
    private var system = Group(shortest: .milliseconds(400), longest: .seconds(60))

    init(limit: Int) { self.limit = limit }

    /// The logs that peers should not send at present.
    var logs: Set<LogName> { application.logs.union(system.logs) }

    var isPaused: Bool { !application.logs.isEmpty || !system.logs.isEmpty }

    func contains(_ log: LogName) -> Bool {
        application.logs.contains(log) || system.logs.contains(log)
    }

    /// Adds a log that the store has failed to write, and starts a pause unless one is running.
    ///
    /// - Returns: false if there is no room for the log, which every round then fetches.
    mutating func add(_ log: LogName, from link: LinkID, now: Instant) -> Bool {
        guard application.logs.count + system.logs.count < limit else { return contains(log) }
        if log.scope.isBuiltIn {
            system.add(log, from: link, now: now)
        } else {
            application.add(log, from: link, now: now)
        }
        return true
    }

    /// Resets the back-off after a successful write, unless a pause is running.
    mutating func stored(_ log: LogName) {
        if log.scope.isBuiltIn { system.stored() } else { application.stored() }
    }

    /// Ends the pauses whose time is up, and returns the links on which to retry.
    mutating func expire(isDiskFailing: Bool, now: Instant) -> Set<LinkID> {
        let links: Set<LinkID> = application.expire(isDiskFailing: isDiskFailing, now: now)
        return links.union(system.expire(isDiskFailing: isDiskFailing, now: now))
    }

    mutating func reset() { self = Self(limit: limit) }
}
