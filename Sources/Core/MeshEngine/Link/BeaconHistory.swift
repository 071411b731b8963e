// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The distinct source addresses of a linked peer's discovery beacons. They are dialled if the link
/// ends.
struct BeaconHistory {
    struct Entry {
        let address: Address
        let incarnation: Incarnation
        let at: Instant
        var cost: Int = 0
    }

    /// The oldest first.
    private(set) var entries: [Entry] = []

    /// Records a beacon, and evicts the oldest address at the limit.
    ///
    /// - Returns: whether the address is new.
    mutating func record(_ entry: Entry, limit: Int) -> Bool {
        let count = entries.count
        entries.removeAll { $0.address == entry.address }
        let isNew = entries.count == count
        if entries.count >= limit { entries.removeFirst() }
        entries.append(entry)
        return isNew
    }
}
