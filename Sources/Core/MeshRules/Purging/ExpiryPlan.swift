// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Selects the records that a central server adds to a scope's purge lists, which instruct all
/// replicas to remove them. The caller passes it the rows of each log in order.
package protocol PurgePlan {
    /// Takes the next row of a log. Returns false if the rest of that log is too young.
    ///
    /// - Parameter versions: Looks up the live versions of the row's key.
    mutating func add(_ row: StoredRow, versions: () throws -> KeyState?) rethrows -> Bool

    /// Tells the plan that a log has no further row up to `frontier`.
    mutating func advance(_ author: Author, frontier: UInt64)

    /// The sequence numbers to add to the purge lists.
    var additions: [Author: SequenceSet] { get }

    /// Each log's last entry that expired with a future timestamp (see `PurgeList.futureDatedKey`).
    var futureDated: [Author: SequenceSet] { get }
}

extension PurgePlan {
    package var futureDated: [Author: SequenceSet] { [:] }
}

/// Selects the log entries that the centre has stored for the retention period.
///
/// Only stored rows are selected, so an entry that has not reached the centre never expires. Both
/// the arrival and the writer's timestamp must be old enough, so one wrong clock expires nothing.
package struct ExpiryPlan: PurgePlan {
    private let rule: PurgeRule
    private let period: Duration
    package private(set) var additions: [Author: SequenceSet] = [:]
    package private(set) var futureDated: [Author: SequenceSet] = [:]

    package init(_ rule: PurgeRule, period: Duration) { (self.rule, self.period) = (rule, period) }

    package mutating func add(_ row: StoredRow, versions: () throws -> KeyState?) -> Bool {
        guard rule.age(of: row) >= period else { return false }
        if row.version.merge == .log,
            rule.timestamp(of: row.version.record, allowsExpiryAfter: period)
        {
            additions[row.version.dot.author, default: SequenceSet()]
                .append(row.sequence...row.sequence)
            if rule.age(of: row.version.record) < period {
                futureDated[row.version.dot.author] = SequenceSet([row.sequence...row.sequence])
            }
        }
        return true
    }

    package func advance(_ author: Author, frontier: UInt64) {}
}

/// Selects everything in a dropped namespace, except recent writes that arrived after the drop.
package struct DropPlan: PurgePlan {
    private let rule: PurgeRule
    private let droppedAt: FeedPosition
    private let isClockConfirmed: Bool
    package private(set) var additions: [Author: SequenceSet] = [:]

    /// - Parameter droppedAt: When this server stored the policy that drops the namespace.
    package init(_ rule: PurgeRule, droppedAt: FeedPosition, _ conditions: PurgeConditions) {
        (self.rule, self.droppedAt) = (rule, droppedAt)
        isClockConfirmed = conditions.trustsClockFor(PurgeRule.lateWriteRetention)
    }

    package mutating func add(_ row: StoredRow, versions: () throws -> KeyState?) -> Bool {
        let isDue =
            !row.isLive || row.position <= droppedAt
            || (isClockConfirmed && rule.age(of: row) >= PurgeRule.lateWriteRetention)
        if !isDue { advance(row.version.dot.author, frontier: row.sequence - 1) }
        return isDue
    }

    package mutating func advance(_ author: Author, frontier: UInt64) {
        if frontier > 0 { additions[author] = SequenceSet([1...frontier]) }
    }
}
