// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import Synchronization

/// Keeps an open source alive while its runner works or waits.
final class SourceConnection: Sendable {
    private static let keepAliveInterval = Duration.seconds(1)

    private let source: any Source
    private let loss = Mutex<(any Error)?>(nil)

    init(_ source: any Source) { self.source = source }

    /// Throws the loss of the connection only after `work` has ended. Reconnecting earlier would
    /// make the broker redeliver, and RabbitMQ drops a message after 20 deliveries.
    func keepingAlive(_ work: () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { await self.keepAlive() }
            defer { group.cancelAll() }
            try await work()
        }
        if let error = loss.withLock({ $0 }) { throw error }
    }

    /// Throws if the work must stop. A row source loses its lock with its connection, and another
    /// bridge may already be writing newer rows.
    func checkFence() throws {
        try Task.checkCancellation()
        if let error = loss.withLock({ $0 }), source is any RowSource { throw error }
    }

    private func keepAlive() async {
        while (try? await Task.sleep(for: Self.keepAliveInterval)) != nil {
            // The call gets its own task, so that the end of the work cannot interrupt it.
            do { try await Task { try await source.keepAlive() }.value } catch {
                loss.withLock { $0 = error }
                return await source.close()
            }
        }
    }
}
