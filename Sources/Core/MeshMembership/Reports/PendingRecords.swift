// SPDX-License-Identifier: Apache-2.0

/// The number and age of user records that are waiting to be replicated.
package struct PendingRecords: Hashable, Sendable {
    /// Records that wait this long are stuck, not in transit.
    package static let stallThreshold = Duration.seconds(15)
    package static let zero = PendingRecords(count: 0, age: .zero)

    package var count: UInt64
    /// How long the oldest has waited.
    package var age: Duration

    package init(count: UInt64, age: Duration) { (self.count, self.age) = (count, age) }

    package init(sum parts: some Sequence<PendingRecords>) {
        self = .zero
        for part in parts { add(part) }
    }

    package var isStalled: Bool { count > 0 && age >= Self.stallThreshold }

    package mutating func add(_ other: PendingRecords) {
        let (sum, overflow) = count.addingReportingOverflow(other.count)
        (count, age) = (overflow ? .max : sum, max(age, other.age))
    }
}
