// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// A limit on a shared resource, such as connections or memory. No client may hold more than half
/// of it, so a faulty or hostile one cannot starve the others.
package final class Quota: Sendable {
    private struct State {
        var used = 0
        var byOwner: [String: Int] = [:]
    }

    private let total: Int
    private let share: Int
    private let onRefusal: @Sendable () -> Void
    private let state = Mutex(State())

    /// - Parameter share: the most for one client, if that is not half.
    package init(total: Int, share: Int? = nil, onRefusal: @escaping @Sendable () -> Void) {
        self.total = total
        self.share = share ?? total / 2
        self.onRefusal = onRefusal
    }

    /// Returns false if the amount would exceed the total or the owner's share of it.
    func acquire(_ amount: Int, for owner: String) -> Bool {
        let isAcquired = state.withLock { state in
            let index = state.byOwner.index(forKey: owner)
            let own: Int = index.map { state.byOwner.values[$0] } ?? 0
            guard amount <= total - state.used, amount <= share - own else { return false }
            state.used += amount
            if let index {
                state.byOwner.values[index] += amount
            } else {
                state.byOwner[owner] = amount
            }
            return true
        }
        if !isAcquired { onRefusal() }
        return isAcquired
    }

    func release(_ amount: Int, of owner: String) {
        state.withLock { state in
            guard let index = state.byOwner.index(forKey: owner),
                state.byOwner.values[index] >= amount
            else {
                preconditionFailure("released more than was acquired")
            }
            state.used -= amount
            state.byOwner.values[index] -= amount
            if state.byOwner.values[index] == 0 { state.byOwner.remove(at: index) }
        }
    }
}

/// The part of a `Quota` that one request or feed holds until it ends.
package final class QuotaClaim: Sendable {
    private let quota: Quota
    private let owner: String
    private let amount = Mutex(0)

    package init(on quota: Quota, for owner: String) {
        self.quota = quota
        self.owner = owner
    }

    deinit { release() }

    package func acquire(_ more: Int) -> Bool {
        guard quota.acquire(more, for: owner) else { return false }
        amount.withLock { $0 += more }
        return true
    }

    package func release() {
        let held = amount.withLock { exchange(&$0, with: 0) }
        if held > 0 { quota.release(held, of: owner) }
    }
}
