// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient
import Synchronization

/// Prefetches change feed pages while a sink delivers, up to the limit that `ReadAhead` sets.
final class PageBuffer: Sendable {
    /// Handles one batch, and may take further ones from the buffer.
    typealias Consumer = (PageBatch, PageBuffer) async throws -> Void

    private let state = Mutex((pages: ReadAhead(), takenAt: ContinuousClock.now))
    private let filled = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    private let taken = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    /// Calls `consume` with each batch, and at least every second.
    /// It ends only with an error of the feed or of `consume`.
    static func follow(
        _ request: FeedRequest, at site: SiteClient, consume: Consumer
    ) async throws {
        let buffer = PageBuffer()
        try await withThrowingTaskGroup { group in
            group.addTask {
                defer { buffer.filled.continuation.finish() }
                try await site.follow(request) { try await buffer.add($0) }
            }
            group.addTask {
                while (try? await Task.sleep(for: .seconds(1))) != nil {
                    buffer.filled.continuation.yield()
                    // Wake the reader too, because the capacity grows when a batch takes long.
                    buffer.taken.continuation.yield()
                }
            }
            for await _ in buffer.filled.stream {
                repeat {
                    try await consume(buffer.take(), buffer)
                } while !Task.isCancelled && !buffer.state.withLock({ $0.pages.isEmpty })
            }
            try await group.next()
            throw CancellationError()
        }
    }

    private func add(_ page: FeedPage) async throws {
        state.withLock { $0.pages.add(page) }
        filled.continuation.yield()
        var signals = taken.stream.makeAsyncIterator()
        while !state.withLock({ $0.pages.hasCapacity(busy: $0.takenAt.duration(to: .now)) }) {
            guard await signals.next() != nil else { throw CancellationError() }
        }
    }

    func take() -> PageBatch {
        defer { taken.continuation.yield() }
        return state.withLock {
            $0.takenAt = .now
            return $0.pages.take()
        }
    }
}
