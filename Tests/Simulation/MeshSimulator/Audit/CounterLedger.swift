// SPDX-License-Identifier: Apache-2.0

/// Bounds the value of one counter per site from the responses that its clients have received.
struct CounterLedger {
    private struct Account {
        /// The sum of the acknowledged increments.
        var sum: Int64 = 0
        /// The increments and decrements without a response, which may or may not have happened.
        var pending: (added: Int64, taken: Int64) = (0, 0)
        var acknowledged: Int = 0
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

    /// The number of acknowledged increments of each site.
    var totals: [String: Int] { accounts.mapValues(\.acknowledged) }

    /// Returns what is wrong with the value that a converged server shows, or nil.
    func check(_ value: Int64, at site: String) -> String? {
        guard let account = accounts[site] else { return nil }
        let range = (account.sum - account.pending.taken)...(account.sum + account.pending.added)
        return range.contains(value) ? nil : "\(value) are left, and not \(range)"
    }
}
