// SPDX-License-Identifier: Apache-2.0

/// The rumours that wait to be piggybacked on datagrams, at most one for each subject.
struct PiggybackQueue: Sendable {
    private struct Entry {
        let rumour: Rumour
        var transmissions: Int = 0
    }

    private var entries: [ShortID: Entry] = [:]
    private let capacity: Int

    init(capacity: Int) { self.capacity = capacity }

    var leastSentFirst: [Rumour] {
        entries.sorted { ($0.value.transmissions, $0.key) < ($1.value.transmissions, $1.key) }
            .map(\.value.rumour)
    }

    /// Adds a rumour, replacing any about the same subject.
    ///
    /// - Returns: false if the queue is full.
    mutating func add(_ rumour: Rumour) -> Bool {
        guard entries.count < capacity || entries[rumour.subject] != nil else { return false }
        entries[rumour.subject] = Entry(rumour: rumour)
        return true
    }

    mutating func remove(_ subject: ShortID) { entries[subject] = nil }

    /// Counts a transmission, and drops the rumour after `limit` of them.
    mutating func recordSent(_ subject: ShortID, limit: Int) {
        guard let transmissions = entries[subject]?.transmissions else { return }
        entries[subject]?.transmissions = transmissions + 1
        if transmissions + 1 >= limit { entries[subject] = nil }
    }
}
