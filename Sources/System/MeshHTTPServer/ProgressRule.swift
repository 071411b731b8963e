// SPDX-License-Identifier: Apache-2.0

/// Decides when a client has kept a transfer waiting for too long.
///
/// The client has a credit of time. Each second uses one second of it, and every
/// `minimumBytesPerSecond` bytes earn one back. A transfer of any length therefore succeeds at or
/// above that rate, while a stall or a trickle uses the credit up.
///
/// Some readers take a large burst and then pause to keep an average rate: `curl --limit-rate`
/// pauses for 100 s. A second credit covers them. It lasts longer, but takes more bytes to earn.
///
/// The rule counts samples and reads no clock, so a server that was itself suspended does not
/// blame its clients for the gap.
package struct ProgressRule: Sendable {
    /// Why a transfer ran out of time.
    package enum Violation: String, Sendable {
        case stalled
        case tooSlow = "too_slow"
    }

    /// The seconds of credit at the start of a transfer, and the most that each credit can hold.
    package struct Limits: Sendable {
        let initial: Int
        let maximum: Int
        let afterBurst: Int

        package static let response = Self(initial: 60, maximum: 60, afterBurst: 300)
        package static let requestBody = Self(initial: 10, maximum: 60, afterBurst: 0)
        /// For the rest of a request that has already been answered.
        package static let discardedBody = Self(initial: 10, maximum: 10, afterBurst: 0)
    }

    /// A token bucket that drains at a fixed rate.
    private struct Credit {
        let bytesPerSecond: Int
        let maximumSeconds: Int
        var bytes = 0

        mutating func refill() { bytes = maximumSeconds * bytesPerSecond }

        mutating func passSecond(earning earned: Int) {
            bytes = max(0, min(bytes + earned - bytesPerSecond, maximumSeconds * bytesPerSecond))
        }
    }

    /// Low enough for a dozen transfers that share a link of 64 kbit/s.
    package static let minimumBytesPerSecond = 500
    /// High enough that merely filling a default receive buffer earns no longer pause.
    private static let burstBytesPerSecond = 4000
    /// A transfer that ends after this long without a byte is reported as stalled.
    private static let stallSeconds = 10

    private var steady: Credit
    private var burst: Credit
    private var transferred: Int
    private var available = Int.max
    private var silentSeconds = 0

    package init(_ limits: Limits, transferred: Int = 0) {
        self.transferred = transferred
        let rate = Self.minimumBytesPerSecond
        steady = Credit(
            bytesPerSecond: rate, maximumSeconds: limits.maximum, bytes: limits.initial * rate)
        burst = Credit(bytesPerSecond: Self.burstBytesPerSecond, maximumSeconds: limits.afterBurst)
    }

    /// Accounts for one second.
    ///
    /// - Parameters:
    ///   - total: the bytes transferred so far.
    ///   - available: the bytes that could have been transferred so far. A client that has taken
    ///     all that was available a second ago is keeping up, however little that was.
    package mutating func sample(transferred total: Int, of available: Int = .max) -> Violation? {
        let progress = max(0, total - transferred)
        steady.passSecond(earning: progress)
        burst.passSecond(earning: progress)
        if total >= self.available { steady.refill() }
        silentSeconds = progress > 0 ? 0 : silentSeconds + 1
        transferred += progress
        self.available = available
        if steady.bytes > 0 || burst.bytes > 0 { return nil }
        return silentSeconds >= Self.stallSeconds ? .stalled : .tooSlow
    }
}
