// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The number of known records in each scope, which transactions update without reading the logs.
struct CountCache {
    private(set) var counts: [Scope: UInt64]?
    /// This changes with every transaction. A reader takes it before it opens its snapshot.
    private(set) var generation: UInt64 = 0
    private var isWriting: Bool = false

    mutating func beginTransaction() { isWriting = true }

    /// - Parameter growth: nil if the transaction failed, or did more than extend logs.
    mutating func endTransaction(growth: [Scope: UInt64]?) {
        isWriting = false
        guard let growth, counts != nil else { return invalidate() }
        generation += 1
        for (scope, count) in growth where count > 0 {
            let sum = (counts?[scope] ?? 0).addingReportingOverflow(count)
            counts?[scope] = sum.overflow ? .max : sum.partialValue
        }
    }

    mutating func invalidate() {
        generation += 1
        counts = nil
    }

    /// Keeps what was read, unless it overlapped a transaction, which it may or may not include.
    mutating func store(_ read: [Scope: UInt64], readSince start: UInt64) {
        if !isWriting, start == generation { counts = read }
    }
}
