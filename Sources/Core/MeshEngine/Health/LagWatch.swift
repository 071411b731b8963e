// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership

/// Measures how long this server has lacked records that other servers report.
///
/// Under steady writes some records are always in transit, so the counts may never be equal. The
/// watch therefore takes a reported count as its target, and measures how long this server has been
/// below that target. Once the target is reached, the latest count becomes the next.
struct LagWatch {
    private var targets: [Scope: (count: UInt64, since: Instant)] = [:]
    /// The missing records by scope, as of the last `observe`.
    private(set) var missing: [Scope: PendingRecords] = [:]

    /// - Parameter reported: the highest record count of each scope that another server reports.
    mutating func observe(own: [Scope: UInt64], reported: [Scope: UInt64], now: Instant) {
        let before = targets
        (targets, missing) = ([:], [:])
        for (scope, theirs) in reported {
            let ours = own[scope] ?? 0
            guard theirs > ours else { continue }
            var target = (count: theirs, since: now)
            if let earlier = before[scope], earlier.count > ours { target = earlier }
            targets[scope] = target
            missing[scope] = PendingRecords(count: theirs - ours, age: now.since(target.since))
        }
    }
}
