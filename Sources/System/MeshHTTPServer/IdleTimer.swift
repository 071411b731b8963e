// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// Closes a connection that has carried no request for two minutes.
final class IdleTimer {
    private static let timeout = TimeAmount.seconds(120)

    /// When the latest request began, or its response ended.
    private(set) var lastActive = NIODeadline.now()
    private var timer: Scheduled<Void>?

    /// - Parameter isBusy: whether a request or a response is under way.
    func start(on channel: any Channel, isBusy: @escaping () -> Bool) {
        check(channel, at: .now() + Self.timeout, isBusy: isBusy)
    }

    func noteActivity() { lastActive = .now() }

    func cancel() { timer?.cancel() }

    private func check(_ channel: any Channel, at time: NIODeadline, isBusy: @escaping () -> Bool) {
        timer = channel.eventLoop.assumeIsolated().scheduleTask(deadline: time) {
            let next = (isBusy() ? .now() : self.lastActive) + Self.timeout
            if next <= .now() { return channel.close(promise: nil) }
            self.check(channel, at: next, isBusy: isBusy)
        }
    }
}
