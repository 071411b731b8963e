// SPDX-License-Identifier: Apache-2.0

/// Duplicate increments that this node must cancel once its new or restored database has caught up.
///
/// A *claim* shows that a server with the same clients has counted the same retried increment.
/// Claims are kept in memory, because that server's counter record lists only its recent
/// increments.
package struct DeferredClaims: Sendable {
    private static let countMax: Int = 20_000

    private var claims: [KeyName: [RetryRepair.Claim]] = [:]

    package init() {}

    /// Whether any claim is in a scope that has caught up, so that its duplicate can be cancelled.
    package func areDue(despite missing: MissingRecords) -> Bool {
        claims.keys.contains { !missing.mayAffect($0.scope) }
    }

    /// - Returns: How many of the new claims were dropped because of `countMax`.
    mutating func add(_ new: [RetryRepair.Claim], to counter: KeyName) -> Int {
        guard !new.isEmpty else { return 0 }
        let kept = new.prefix(Self.countMax - claims.values.reduce(0) { $0 + $1.count })
        if !kept.isEmpty { claims[counter, default: []] += kept }
        return new.count - kept.count
    }

    /// Removes the claims that are due, and returns the repair that cancels their duplicates.
    mutating func takeDue(despite missing: MissingRecords) -> RetryRepair {
        var repair = RetryRepair()
        for counter in claims.keys where !missing.mayAffect(counter.scope) {
            repair.claims[counter] = claims.removeValue(forKey: counter)
            repair.counters.insert(counter)
        }
        return repair
    }
}
