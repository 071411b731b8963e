// SPDX-License-Identifier: Apache-2.0

/// A round-robin queue. Each owner's items stay in order and owners take turns, so that one owner's
/// backlog cannot starve the others.
package struct FairQueue<Owner: Hashable & Sendable, Item: Sendable>: Sendable {
    private var waiting: [Owner: ArraySlice<Item>] = [:]
    private var turns: ArraySlice<Owner> = []

    package init() {}

    package var isEmpty: Bool { turns.isEmpty }

    package mutating func add(_ item: Item, for owner: Owner) {
        if waiting[owner] == nil { turns.append(owner) }
        waiting[owner, default: []].append(item)
    }

    /// Removes and returns up to `countMax` items, taking one from each owner in turn.
    package mutating func take(atMost most: Int) -> [Item] {
        var taken: [Item] = []
        while taken.count < most, let owner = turns.popFirst() {
            guard let item = waiting[owner]?.popFirst() else {
                preconditionFailure("an owner in the rotation must have an item")
            }
            taken.append(item)
            if waiting[owner]?.isEmpty == true {
                waiting[owner] = nil
            } else {
                turns.append(owner)
            }
        }
        return taken
    }

    package mutating func removeAll() {
        waiting.removeAll()
        turns.removeAll()
    }
}
