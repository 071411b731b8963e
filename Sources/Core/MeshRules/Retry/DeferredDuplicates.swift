// SPDX-License-Identifier: Apache-2.0

/// Duplicate increments that this node must cancel once its new or restored database has caught up.
///
/// A client that fails over can have one increment counted by two servers. This node notices that
/// when the other server's counter record lists the increment. Such a record lists only recent
/// increments, so the evidence could be gone by the end of catch-up, and is kept here in memory.
package struct DeferredClaims: Sendable {
    private static let countMax: Int = 20_000

    private var claims: [KeyName: [RetryRepair.Claim]] = [:]

    package init() {}

    /// Whether any of the counters is in a scope that has caught up.
    package func areDue(despite missing: MissingRecords) -> Bool {
        claims.keys.contains { !missing.mayAffect($0.scope) }
    }

    /// - Returns: How many of the new increments were dropped because of `countMax`.
    mutating func add(_ new: [RetryRepair.Claim], to counter: KeyName) -> Int {
        guard !new.isEmpty else { return 0 }
        let kept = new.prefix(Self.countMax - claims.values.reduce(0) { $0 + $1.count })
        if !kept.isEmpty { claims[counter, default: []] += kept }
        return new.count - kept.count
    }

    /// Removes the counters that have caught up, and returns the repair for their duplicates.
    mutating func takeDue(despite missing: MissingRecords) -> RetryRepair {
        var repair = RetryRepair()
        for counter in claims.keys where !missing.mayAffect(counter.scope) {
            repair.claims[counter] = claims.removeValue(forKey: counter)
            repair.counters.insert(counter)
        }
        return repair
    }
}
