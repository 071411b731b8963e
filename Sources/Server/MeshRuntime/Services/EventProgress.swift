// SPDX-License-Identifier: Apache-2.0

/// Where an event is in the logs of its scope.
package struct EventPlace: Codable, Equatable, Sendable {
    package let id: String
    package let log: String
    package let sequence: UInt64

    package init(id: String, log: String, sequence: UInt64) {
        self.id = id
        self.log = log
        self.sequence = sequence
    }

    func isSame(as other: EventPlace) -> Bool { log == other.log && sequence == other.sequence }
}

/// What a service has handled. It is valid at every server, and merges in any order.
package struct EventProgress: Codable, Equatable, Sendable {
    /// By log, the sequence number up to which every event is handled or in `failed`.
    package var done: [String: UInt64] = [:]
    package var failed: [EventPlace] = []

    package init() {}

    /// An event stays failed unless one of the two has handled it.
    package mutating func merge(_ other: EventProgress) {
        let added: [EventPlace] = other.failed.filter { !covers($0) }
        failed = failed.filter { !other.covers($0) || other.failed.contains(where: $0.isSame) }
        failed += added
        done.merge(other.done) { max($0, $1) }
    }

    private func covers(_ place: EventPlace) -> Bool { place.sequence <= (done[place.log] ?? 0) }
}
