// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// The state of one link, in both directions, in the Plumtree broadcast tree of a large site.
///
/// - SeeAlso: Leitão, Pereira and Rodrigues, "Epidemic Broadcast Trees", SRDS 2007.
struct Branch {
    enum Push {
        /// New commits are sent in full.
        case eager
        /// New commits are only announced, because another link delivers them sooner.
        case lazy
    }

    private struct Promise {
        let log: LogName
        let through: UInt64
        let due: Instant
    }

    /// The mode that the peer has requested.
    private(set) var outgoing = Push.eager
    /// The mode that this end has requested.
    private var incoming = Push.eager
    private var promises: [Promise] = []

    mutating func pruned() { outgoing = .lazy }

    mutating func grafted() { outgoing = .eager }

    /// Call this when the peer has sent a duplicate. Returns whether to send it `prune`.
    mutating func prune() -> Bool {
        guard incoming == .eager else { return false }
        incoming = .lazy
        return true
    }

    /// Records an announced commit, which should arrive on another link by `due`.
    ///
    /// - Returns: false if `limit` announcements are already pending.
    mutating func promise(
        _ log: LogName, through: UInt64, due: Instant, limit: Int
    ) -> Bool {
        guard promises.count < limit else { return false }
        promises.append(Promise(log: log, through: through, due: due))
        return true
    }

    /// Whether an announced commit has yet to arrive.
    var isAwaiting: Bool { !promises.isEmpty }

    /// Removes the announcements whose commits have arrived or are overdue.
    ///
    /// - Returns: whether any was overdue, so that the peer must be sent `graft`.
    mutating func graft(_ heard: HeardLogs, now: Instant) -> Bool {
        if promises.isEmpty { return false }
        promises.removeAll { heard.has($0.log, through: $0.through) }
        let count = promises.count
        promises.removeAll { $0.due <= now }
        guard promises.count < count else { return false }
        incoming = .eager
        return true
    }
}
