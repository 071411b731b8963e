// SPDX-License-Identifier: Apache-2.0

/// Bounds the value of one counter per site from the responses that its clients have received.
struct CounterLedger {
    private struct Account {
        /// The sum of the acknowledged increments.
        var sum: Int64 = 0
        /// The increments and decrements without a response, which may or may not have happened.
        var pending: (added: Int64, taken: Int64) = (0, 0)
        var acknowledged: Int = 0
        var isExempt: Bool = false
    }

    private var accounts: [String: Account] = [:]

    mutating func recordRequest(_ amount: Int64, at site: String) {
        addPending(amount, at: site, times: 1)
    }

    mutating func recordResponse(_ amount: Int64, at site: String, isApplied: Bool) {
        addPending(amount, at: site, times: -1)
        guard isApplied else { return }
        accounts[site]?.sum += amount
        accounts[site]?.acknowledged += 1
    }

    private mutating func addPending(_ amount: Int64, at site: String, times: Int64) {
        accounts[site, default: Account()].pending.added += max(0, amount) * times
        accounts[site, default: Account()].pending.taken += max(0, -amount) * times
    }

    /// Stops checking a site. Once it has lost writes or has a clone, it can oversell.
    mutating func exempt(_ site: String) { accounts[site, default: Account()].isExempt = true }

    func isExempt(_ site: String) -> Bool { accounts[site]?.isExempt ?? false }

    /// The number of acknowledged increments of each site, and whether `check` ignores them.
    var totals: [(site: String, count: Int, isExempt: Bool)] {
        accounts.map { ($0.key, $0.value.acknowledged, $0.value.isExempt) }
    }

    /// How much more was taken than can have been added. A later increment hides this from `check`.
    func oversold(at site: String) -> Int64 {
        guard let account = accounts[site], !account.isExempt else { return 0 }
        return max(0, -(account.sum + account.pending.added))
    }

    /// Returns what is wrong with the value that a converged server shows, or nil.
    func check(_ value: Int64, at site: String) -> String? {
        guard let account = accounts[site], !account.isExempt else { return nil }
        if value < 0 { return "\(-value) were sold that were not there" }
        let range = (account.sum - account.pending.taken)...(account.sum + account.pending.added)
        return range.contains(value) ? nil : "\(value) are left, and not \(range)"
    }
}
