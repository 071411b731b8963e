// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient
import Synchronization

/// Reads the feed ahead of a sink, as far as `ReadAhead` allows.
final class PageBuffer: Sendable {
    /// It can take further pages from the buffer.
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
                    // Time alone can make room.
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
        while !state.withLock({ $0.pages.hasRoom(busy: $0.takenAt.duration(to: .now)) }) {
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
