// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Bounds the memory and time of one page of records, whatever number of keys was requested.
struct PageBudget {
    private var remaining = 1 << 20
    private var recordsLeft: Int = StoreLimits.recordsPerPage
    /// The key without a value on which the budget ran out.
    private(set) var lastSkipped: RecordKey?

    var isSpent: Bool { remaining <= 0 || recordsLeft <= 0 }

    /// Counts a value. A control character counts as the six bytes of its JSON escape.
    mutating func spend(on body: [UInt8]) {
        remaining -= body.count + 5 * body.count { $0 < 0x20 }
    }

    /// Counts all versions of a key, and returns whether the page must end after it.
    mutating func spend(on state: KeyState) -> Bool {
        recordsLeft -= state.stored.count
        for version in state.versions { spend(on: version.record.body) }
        return isSpent
    }

    /// Counts a key that has no value, and returns whether the read must end after it.
    mutating func skip(_ state: KeyState) -> Bool {
        recordsLeft -= state.stored.count
        if isSpent { lastSkipped = state.key }
        return isSpent
    }
}
