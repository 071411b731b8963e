// SPDX-License-Identifier: Apache-2.0

/// A round-robin queue. Each owner's items stay in order and owners take turns, so that one owner's
/// backlog cannot starve the others.
package struct FairQueue<Owner: Hashable & Sendable, Item: Sendable>: Sendable {
    private var queues: [Owner: ArraySlice<Item>] = [:]
    private var rotation: ArraySlice<Owner> = []

    package init() {}

    package var isEmpty: Bool { rotation.isEmpty }

    package mutating func add(_ item: Item, for owner: Owner) {
        if queues[owner] == nil { rotation.append(owner) }
        queues[owner, default: []].append(item)
    }

    /// Removes and returns up to `countMax` items, taking one from each owner in turn.
    package mutating func take(atMost countMax: Int) -> [Item] {
        var taken: [Item] = []
        while taken.count < countMax, let owner = rotation.popFirst() {
            guard let item = queues[owner]?.popFirst() else {
                preconditionFailure("an owner in the rotation must have an item")
            }
            taken.append(item)
            if queues[owner]?.isEmpty == true {
                queues[owner] = nil
            } else {
                rotation.append(owner)
            }
        }
        return taken
    }
}
