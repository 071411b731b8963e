// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Limits that apply to each connection.
enum ConnectionLimits {
    /// A connection without a request is closed after this time.
    static let idle = TimeAmount.seconds(120)
    /// The most bytes of a rejected request's body that are read and discarded.
    static let discardedBytes = 8 << 20
    /// The time within which the rest of a rejected request must arrive.
    static let discardingSeconds: Int64 = 10
    /// How long a rejected client may keep sending.
    static let lingering = TimeAmount.seconds(2)
}

extension Channel {
    /// Closes in two steps. After an immediate close, a client that is still sending would receive
    /// a reset instead of its response.
    func closeAfterLingering() {
        close(mode: .output, promise: nil)
        eventLoop.scheduleTask(in: ConnectionLimits.lingering) { self.close(promise: nil) }
    }
}
