// SPDX-License-Identifier: Apache-2.0

/// Duplicate increments that this node must cancel once its new or restored database has caught up.
///
/// A client that fails over can have one increment counted by two servers. This node notices that
/// when the other server's counter record lists the increment. Such a record lists only recent
/// increments, so the evidence could be gone by the end of catch-up, and is kept here in memory.
package struct DeferredDuplicates: Sendable {
    private static let countMax: Int = 20_000

    private var increments: [KeyName: [RetryRepair.RemoteIncrement]] = [:]

    package init() {}

    package func hasCancellable(given missingRecords: MissingRecords) -> Bool {
        increments.keys.contains { !missingRecords.mayAffect($0.scope) }
    }

    /// - Returns: How many of the new increments were dropped because of `countMax`.
    mutating func add(_ new: [RetryRepair.RemoteIncrement], to counter: KeyName) -> Int {
        guard !new.isEmpty else { return 0 }
        let kept = new.prefix(Self.countMax - increments.values.reduce(0) { $0 + $1.count })
        if !kept.isEmpty { increments[counter, default: []] += kept }
        return new.count - kept.count
    }

    /// Removes the counters that have caught up, and returns the repair for their duplicates.
    mutating func takeCancellable(given missingRecords: MissingRecords) -> RetryRepair {
        var repair = RetryRepair()
        for counter in increments.keys where !missingRecords.mayAffect(counter.scope) {
            repair.remoteIncrements[counter] = increments.removeValue(forKey: counter)
            repair.counters.insert(counter)
        }
        return repair
    }
}
