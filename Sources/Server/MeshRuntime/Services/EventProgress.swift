// SPDX-License-Identifier: Apache-2.0

package import MeshCore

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

/// Limits how often progress is stored, because each save crosses the WAN.
///
/// An idle service may save early, as long as the average stays at one save in each interval. A
/// busy one saves by count, which limits the events that a crash repeats.
package struct ProgressPace: Sendable {
    private static let interval: Duration = .seconds(30)
    private static let credit: Duration = .seconds(120)
    private static let unsavedMax: Int = 10

    private var last: Instant = .longAgo
    private var paidUntil: Instant = .longAgo
    private var unsaved: Int = 0

    package init() {}

    package func allowsSave(isIdle: Bool, now: Instant) -> Bool {
        now.since(last) >= Self.interval || unsaved >= Self.unsavedMax
            || (isIdle && paidUntil <= now.advanced(by: Self.credit))
    }

    package mutating func didHandleEvent() { unsaved += 1 }

    package mutating func didSave(now: Instant) {
        last = now
        unsaved = 0
        let limit: Instant = now.advanced(by: Self.credit + Self.interval)
        paidUntil = min(max(paidUntil, now).advanced(by: Self.interval), limit)
    }
}
