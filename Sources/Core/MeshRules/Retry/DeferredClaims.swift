// SPDX-License-Identifier: Apache-2.0

/// Duplicate increments that this node has to cancel, but cannot while its database is incomplete.
///
/// A *claim* shows that a neighbour has counted the same retried increment. It has to be
/// remembered, because the neighbour's later counter cells no longer list that increment.
package struct DeferredClaims: Sendable {
    private static let countMax: Int = 20_000

    private var claims: [KeyName: [RetryRepair.Claim]] = [:]

    package init() {}

    /// Whether the next transaction can cancel some of them.
    package func areDue(despite missing: MissingRecords) -> Bool {
        claims.keys.contains { !missing.mayAffect($0.scope) }
    }

    /// - Returns: How many of them exceed the limit, and were dropped.
    mutating func add(_ new: [RetryRepair.Claim], to counter: KeyName) -> Int {
        guard !new.isEmpty else { return 0 }
        let kept = new.prefix(Self.countMax - claims.values.reduce(0) { $0 + $1.count })
        if !kept.isEmpty { claims[counter, default: []] += kept }
        return new.count - kept.count
    }

    /// Removes those that are due, and returns the repair that cancels them.
    mutating func takeDue(despite missing: MissingRecords) -> RetryRepair {
        var repair = RetryRepair()
        for counter in claims.keys where !missing.mayAffect(counter.scope) {
            repair.claims[counter] = claims.removeValue(forKey: counter)
            repair.counters.insert(counter)
        }
        return repair
    }
}
