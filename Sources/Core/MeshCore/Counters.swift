// SPDX-License-Identifier: Apache-2.0

/// Event counters for one component, keyed by an enum so that no name can be misspelt.
///
/// A counter saturates at `UInt64.max` instead of wrapping.
package struct Counters<Event: Hashable & Sendable & RawRepresentable>: Sendable, Equatable
where Event.RawValue == String {
    private var counts: [Event: UInt64] = [:]

    package init() {}

    package subscript(event: Event) -> UInt64 { counts[event] ?? 0 }

    package mutating func add(_ event: Event, _ count: UInt64 = 1) {
        let (sum, overflow) = self[event].addingReportingOverflow(count)
        counts[event] = overflow ? .max : sum
    }

    /// The counts of the events that have occurred, for metrics.
    package var byName: [String: UInt64] {
        Dictionary(uniqueKeysWithValues: counts.map { ($0.key.rawValue, $0.value) })
    }
}

extension Counters where Event: CaseIterable {
    /// A zero for every event. Monitoring needs the initial zero to detect the first increment.
    package static var zeros: [String: UInt64] {
        Dictionary(uniqueKeysWithValues: Event.allCases.map { ($0.rawValue, 0) })
    }
}
