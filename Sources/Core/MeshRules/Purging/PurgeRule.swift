// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshReplication
package import MeshTrust

/// Decides whether and when this server removes a record that the centre has put on a purge list.
///
/// Lists name expired log entries, the cells of idle counters, and old tombstones with the values
/// that they deleted. A stolen central server could forge a list, so each server protects itself:
///
/// - The server deletes a log entry or a cell only after checking its age on its own clock.
/// - A listed value may still be live, because the tombstone never arrived or the list is forged.
///   The server first hides the value, and deletes the row only after `undoPeriod`.
/// - When a list's author is revoked, the list can disappear (is *lost*). The server restores the
///   hidden values after `lostListTimeout`, unless a new list names them.
///
/// See the article `Purging`.
package struct PurgeRule: Sendable {
    package enum Action: Sendable {
        /// Marks the row as superseded. The row can be restored if the list's author is revoked.
        case hide
        case remove
    }

    private static let day = Duration.seconds(86_400)
    /// How long a write that reaches a dropped namespace late can be exported.
    package static let lateWriteRetention = day * 30

    /// The retention of the newest policy.
    package let retention: Retention
    /// Whether any policy, even a replaced one, had a retention. Tombstones may have been purged
    /// under that policy, so lists must stay in force or deleted values would return.
    package let isEnabled: Bool
    /// Milliseconds since 1970 on this server's clock.
    package let now: UInt64
    /// A row's feed position normally gives the arrival time. If the clock was set back, positions
    /// lie in the future, and `timeline` estimates ages. Without it, record timestamps are used.
    package var timeline: FeedTimeline?
    /// The positions that show too early an arrival, because the clock was behind.
    package var stalls: FeedStalls = FeedStalls(decoding: nil)
    /// Records stamped up to this time since 1970 had expired before their policy was replaced.
    /// They stay expired even if the new policy has a longer period.
    private let earlierPolicyCutoff: Duration?
    /// Whether listed rows are hidden before they are removed.
    private let hidesRows: Bool
    /// When the first policy was signed, in milliseconds since 1970.
    private let created: UInt64

    /// - Parameter policies: The namespace's policies, the newest first.
    package init(_ policies: [PolicyDocument], root: RootDocument, now: UInt64) {
        let valid: [PolicyDocument] = policies.filter { $0.isValid(under: root) }
        let retentions: [Retention] = valid.map(\.retention)
        hidesRows = valid.first?.policy.merge.supportsExpiry ?? true
        created = policies.map(\.created).min() ?? 0
        earlierPolicyCutoff = zip(valid, retentions.dropFirst()).compactMap { successor, replaced in
            replaced.period.map { Duration.milliseconds(min(now, successor.created)) - $0.duration }
        }.max()
        retention = retentions.first ?? .forever
        isEnabled = retentions.contains { $0 != .forever }
        self.now = now
    }

    /// How often the centre extends the purge lists, and how often each server applies them.
    package var interval: Duration {
        guard retention != .dropped else { return Self.day }
        let week = Self.day * 7
        guard let period = retention.listingPeriod else { return week }
        return min(period.duration / 8, week)
    }

    /// How long a hidden or superseded row stays, even if it is listed.
    private var undoPeriod: Duration {
        min(retention.listingPeriod?.duration ?? Self.day * 30, Self.day * 30)
    }

    /// How long to wait before trusting a list about a record that is not stored here. Until then,
    /// other servers may only have hidden the record, and could still restore it.
    package var verificationDelay: Duration {
        hidesRows && retention != .dropped ? undoPeriod : .zero
    }

    /// How long values stay hidden after a list is lost. The delay lets tombstones or a new list
    /// arrive, so that values that really were deleted do not reappear.
    package var lostListTimeout: Duration {
        min(max(verificationDelay, .seconds(20)), .seconds(60))
    }

    /// How long the centre stops listing tombstones after a list is lost. Other servers are about
    /// to restore hidden values. Until the values reach the centre, the centre would assume that
    /// they were superseded, and would list them again.
    package var pauseAfterListLoss: Duration { lostListTimeout + min(undoPeriod, .seconds(3600)) }

    /// Whether the policy lets a listed record be purged. This checks the age of a log entry or a
    /// cell, so no central server can delete one early, even if it is stolen or its clock is wrong.
    package func allowsPurging(_ record: Record, _ merge: MergeKind) -> Bool {
        if retention == .dropped { return true }
        switch merge {
        case .log, .counter: return hasReached(retention.period?.duration, record)
        case .register, .fields: return isEnabled
        }
    }

    /// Whether a record has reached an age, or had expired under an earlier policy.
    private func hasReached(_ age: Duration?, _ record: Record) -> Bool {
        if let earlierPolicyCutoff, .milliseconds(record.stamp.milliseconds) <= earlierPolicyCutoff
        {
            return true
        }
        return age.map { timestamp(of: record, allowsExpiryAfter: $0) } ?? false
    }

    /// Whether a cell's writer must leave it as it is, because it is half a period old. A cell is
    /// cumulative, so a successor that raced the purge would bring back one server's increments
    /// without those of the others.
    func isFrozen(_ cell: RecordVersion) -> Bool {
        hasReached(retention.period.map { $0.duration / 2 }, cell.record)
    }

    /// For how long the centre may rely on a writer's proof that it had sent all its cells. The
    /// minimum lets two rounds fit into it if the period is a few seconds.
    package var proofLifetime: Duration {
        max((retention.period?.duration ?? .zero) / 2, .seconds(10))
    }

    /// Whether every cell of a counter is a period old, so that nobody has rights to it. A stale
    /// server may hold just the additions of a purged counter, and must not sell them again.
    ///
    /// A cell that seems older than its namespace has a wrong timestamp, and may be recent.
    func hasExpired(counter cells: [RecordVersion]) -> Bool {
        guard let period = retention.period, !cells.isEmpty else { return false }
        return cells.allSatisfy {
            age(of: $0.record) >= period.duration
                && Duration.milliseconds($0.record.stamp.milliseconds) + Self.day
                    >= Duration.milliseconds(created)
        }
    }

    /// Whether the centre may list a counter within a round, for all that its timestamps show. That
    /// includes wrong timestamps, which do not make it expire.
    func mayBeListedSoon(counter cells: [RecordVersion]) -> Bool {
        cells.allSatisfy { hasReached(retention.period.map { $0.duration - interval }, $0.record) }
    }

    /// Whether a list arrived so recently that others of the same round may be on their way.
    package func mayPrecedeOtherLists(arrived: FeedPosition) -> Bool {
        arrived <= FeedPosition(at: now + 60_000)
            && arrived.age(at: now) < min(interval / 2, .seconds(60))
    }

    /// What becomes of a listed row now; nil if it stays as it is.
    package func action(for row: StoredRow) -> Action? {
        guard allowsPurging(row.version.record, row.version.merge) else { return nil }
        if retention == .dropped || !row.version.merge.supportsExpiry { return .remove }
        if row.isLive { return .hide }
        return age(of: row) >= undoPeriod ? .remove : nil
    }

    /// Whether to wait before applying a recent list. If this server has fewer of the scope's
    /// records than the list's author had, the successors of listed records may still be missing. A
    /// list does not count as recent if `arrived` is more than a minute in the future.
    package func mustWait(for list: PurgeList, arrived: FeedPosition, writtenCount: UInt64) -> Bool
    {
        retention != .dropped && writtenCount < list.writtenCount
            && arrived <= FeedPosition(at: now + 60_000)
            && arrived.age(at: now) < min(undoPeriod, Self.day)
    }

    /// Whether a record's timestamp is at least `period` old, or more than a day in the future. In
    /// the second case a clock is wrong, so the timestamp must not prevent expiry.
    package func timestamp(of record: Record, allowsExpiryAfter period: Duration) -> Bool {
        age(of: record) >= period
            || .milliseconds(max(now, record.stamp.milliseconds) - now) > Self.day
    }

    /// The time since a record was written, by its writer's clock.
    package func age(of record: Record) -> Duration {
        .milliseconds(now - min(now, record.stamp.milliseconds))
    }

    /// The time since a row arrived or was superseded here.
    package func age(of row: StoredRow) -> Duration {
        age(of: row.version.record, at: row.position)
    }

    /// The time since a record got this position in the change feed.
    package func age(of record: Record, at position: FeedPosition) -> Duration {
        let arrival: FeedPosition = stalls.latestTime(of: position)
        guard FeedTimeline.isAhead(arrival, of: now) else { return arrival.age(at: now) }
        return timeline?.age(of: position, at: now) ?? age(of: record)
    }
}
