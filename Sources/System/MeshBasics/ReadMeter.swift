// SPDX-License-Identifier: Apache-2.0

/// Charges a client for what a task reads on its behalf, in records. Storage reports to the meter
/// of the current task, so no route has to estimate its cost.
package struct ReadMeter: Sendable {
    /// This is nil for clients that are not charged, and for background work.
    package static let current: TaskLocal<ReadMeter?> = TaskLocal(wrappedValue: nil)

    private static let bytesPerRecord: Int = 4096
    private static let stepsPerRecord: Int = 1000

    private let charge: @Sendable (Int) -> Void
    /// Waits while the client has spent too much. A response that keeps reading must call it.
    package let pace: @Sendable () async -> Void

    package init(
        charge: @escaping @Sendable (Int) -> Void, pace: @escaping @Sendable () async -> Void
    ) {
        self.charge = charge
        self.pace = pace
    }

    /// How many records a stored one of this size counts as.
    package static func weight(ofBytes count: Int) -> Int { 1 + count / bytesPerRecord }

    package static func count(records: Int) { current.get()?.charge(records) }

    /// Counts the instructions that SQLite has run in a query index.
    package static func count(steps: Int) { count(records: steps / stepsPerRecord) }
}
