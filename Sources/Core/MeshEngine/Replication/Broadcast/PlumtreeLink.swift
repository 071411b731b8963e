// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The state of one link, in both directions, in the Plumtree broadcast tree of a large site.
///
/// - SeeAlso: Leitão, Pereira and Rodrigues, "Epidemic Broadcast Trees", SRDS 2007.
struct PlumtreeLink {
    enum Push {
        /// New commits are sent in full.
        case eager
        /// New commits are only announced, because another link delivers them sooner.
        case lazy
    }

    private struct Announcement {
        let log: LogName
        let through: UInt64
        let due: Instant
    }

    /// The mode that the peer has requested.
    private(set) var outgoing = Push.eager
    /// The mode that this end has requested.
    private var incoming = Push.eager
    private var announcements: [Announcement] = []

    mutating func receivePrune() { outgoing = .lazy }

    mutating func receiveGraft() { outgoing = .eager }

    /// Call this when the peer has sent a duplicate. Returns whether to send it `prune`.
    mutating func prune() -> Bool {
        guard incoming == .eager else { return false }
        incoming = .lazy
        return true
    }

    /// Records an announced commit, which should arrive on another link by `due`.
    ///
    /// - Returns: false if `limit` announcements are already pending.
    mutating func announced(_ log: LogName, through: UInt64, due: Instant, limit: Int) -> Bool {
        guard announcements.count < limit else { return false }
        announcements.append(Announcement(log: log, through: through, due: due))
        return true
    }

    var isAwaiting: Bool { !announcements.isEmpty }

    /// Removes the announcements whose commits have arrived or are overdue.
    ///
    /// - Returns: whether any was overdue, so that the peer must be sent `graft`.
    mutating func graft(_ seen: SeenLogs, now: Instant) -> Bool {
        if announcements.isEmpty { return false }
        announcements.removeAll { seen.has($0.log, through: $0.through) }
        let count = announcements.count
        announcements.removeAll { $0.due <= now }
        guard announcements.count < count else { return false }
        incoming = .eager
        return true
    }
}
