// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// A source that can be reopened to regain its lock without making the broker redeliver messages.
protocol RelockingSource: Source {}

/// Sends keep-alives on an open source while its messages are being stored, and tracks whether it
/// still holds the lock that excludes standby bridges.
final class SourceConnection: Sendable {
    private static let keepAliveInterval = Duration.seconds(1)
    /// Without a keep-alive for this long, the process may have been frozen and lost its lock.
    private static let trustInterval = Duration.seconds(3)

    private struct State {
        /// The connection error after which the received messages can no longer be acknowledged.
        var loss: (any Error)?
        var isClosed = false
        var trustedUntil = ContinuousClock.now
    }

    private let source: any Source
    private let fence: SourceFence
    private let usesLock: Bool
    private let state = Mutex(State())

    init(_ source: any Source, fence: SourceFence) {
        self.source = source
        self.fence = fence
        usesLock = source is any RowSource || source is any RelockingSource
    }

    /// Runs `work`, and throws a connection failure only afterwards. Reconnecting and receiving
    /// earlier would make the broker redeliver, and RabbitMQ drops a message after 20 deliveries.
    func keepingAlive(_ work: () async throws -> Void) async throws {
        state.withLock { $0.trustedUntil = .now + Self.trustInterval }
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { await self.keepAlive() }
            defer { group.cancelAll() }
            try await work()
        }
        if let error = state.withLock({ $0.loss }) { throw error }
    }

    /// Waits while the source's lock is in doubt, and throws if it is lost: a standby may already
    /// be writing newer values.
    func requireLock() async throws {
        try Task.checkCancellation()
        try fence.requireCurrent()
        while usesLock {
            let current = state.withLock { $0 }
            if current.isClosed, let error = current.loss { throw error }
            if .now < current.trustedUntil { return }
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    private func keepAlive() async {
        while (try? await Task.sleep(for: Self.keepAliveInterval)) != nil {
            // The call gets its own task, so that the end of the work cannot interrupt it.
            do { try await Task { try await renew() }.value } catch {
                state.withLock { ($0.loss, $0.isClosed) = (error, true) }
                return await source.close()
            }
        }
    }

    private func renew() async throws {
        do { try await source.keepAlive() } catch {
            guard source is any RelockingSource else { throw error }
            state.withLock { ($0.loss, $0.trustedUntil) = (error, .now) }
            await source.close()
            try await source.open()
        }
        state.withLock { $0.trustedUntil = .now + Self.trustInterval }
    }
}
