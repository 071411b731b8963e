// SPDX-License-Identifier: Apache-2.0

/// Exponential back-off with jitter.
package struct Backoff: Sendable {
    private static let first = Duration.milliseconds(100)
    package static let longest = Duration.seconds(15)

    private var ceiling = first

    package init() {}

    /// The delay before the next attempt: between half of the current ceiling and all of it.
    ///
    /// - Parameter jitter: a random number from 0 to 1.
    package mutating func next(jitter: Double) -> Duration {
        defer { ceiling = min(ceiling * 2, Self.longest) }
        return ceiling * (0.5 + jitter / 2)
    }
}
