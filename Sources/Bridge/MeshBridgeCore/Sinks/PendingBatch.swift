// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI

/// The deliveries of a sink's batch, and which of them still have to be sent. Order matters only
/// within a scope, which is a namespace or one site's part of it.
struct PendingBatch: Sendable {
    let deliveries: [Delivery]
    /// Indices of `deliveries`, in ascending order.
    private(set) var pending: [Int]
    /// The number of each delivery's scope. Only `onePerScope` fills this.
    private var scopeNumbers: [Int] = []
    private var scopeCount = 0

    init(_ deliveries: [Delivery]) {
        self.deliveries = deliveries
        pending = Array(deliveries.indices)
    }

    /// - Parameter indices: distinct and ascending.
    subscript(indices: [Int]) -> [Delivery] {
        indices.count == deliveries.count ? deliveries : indices.map { deliveries[$0] }
    }

    /// Removes and returns the indices of the deliveries to send next.
    mutating func take(_ window: SendWindow, limit: Int) -> [Int] {
        guard window == .onePerScope else {
            defer { pending.removeFirst(min(limit, pending.count)) }
            return Array(pending.prefix(limit))
        }
        if scopeNumbers.isEmpty { numberScopes() }
        var (taken, skipped, busy) = ([Int](), [Int](), Set<Int>())
        for index in pending {
            if busy.insert(scopeNumbers[index]).inserted {
                taken.append(index)
            } else {
                skipped.append(index)
            }
            if taken.count == min(limit, scopeCount) { break }
        }
        if taken.count < limit { scopeCount = taken.count }
        pending.replaceSubrange(..<(taken.count + skipped.count), with: skipped)
        return taken
    }

    mutating func requeue(_ indices: [Int]) {
        if !indices.isEmpty { pending = (indices + pending).sorted() }
    }

    mutating func remove(where isRemoved: (Delivery) -> Bool) {
        pending.removeAll { [deliveries] in isRemoved(deliveries[$0]) }
    }

    private mutating func numberScopes() {
        var numbers: [String: Int] = [:]
        scopeNumbers = deliveries.map { delivery in
            let number = numbers[delivery.event.scope] ?? numbers.count
            numbers[delivery.event.scope] = number
            return number
        }
        scopeCount = numbers.count
    }
}
