// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A priority queue of events, ordered by time and then by insertion.
struct EventQueue {
    struct Event {
        let at: Instant
        let number: UInt64
        let action: () -> Void
    }

    /// A binary heap.
    private var events: [Event] = []
    private var addedCount: UInt64 = 0

    mutating func add(at time: Instant, _ action: @escaping () -> Void) {
        addedCount += 1
        events.append(Event(at: time, number: addedCount, action: action))
        var child = events.count - 1
        while child > 0 {
            let parent = (child - 1) / 2
            guard isEarlier(child, parent) else { break }
            events.swapAt(child, parent)
            child = parent
        }
    }

    private func isEarlier(_ index: Int, _ other: Int) -> Bool {
        (events[index].at, events[index].number) < (events[other].at, events[other].number)
    }

    /// Removes and returns the earliest event, if it is due by `end`.
    mutating func next(by end: Instant) -> Event? {
        guard let first = events.first, first.at <= end else { return nil }
        events.swapAt(0, events.count - 1)
        events.removeLast()
        var parent = 0
        while true {
            var least = parent
            for child in [2 * parent + 1, 2 * parent + 2]
            where child < events.count && isEarlier(child, least) { least = child }
            if least == parent { return first }
            events.swapAt(parent, least)
            parent = least
        }
    }
}
