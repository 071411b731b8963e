// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Limits that apply to each connection.
enum ConnectionLimits {
    /// A connection without a request is closed after this time.
    static let idle = TimeAmount.seconds(120)
    /// How long the rest of a rejected request is read and discarded. Many clients read the
    /// response only after they have sent everything.
    static let discardingSeconds: Int64 = 10
}

extension Channel {
    /// Closes in two steps. After an immediate close, a client that is still sending would receive
    /// a reset instead of its response.
    func closeAfterLingering() {
        close(mode: .output, promise: nil)
        eventLoop.scheduleTask(in: .seconds(ConnectionLimits.discardingSeconds)) {
            self.close(promise: nil)
        }
    }
}
