// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient
import Synchronization

/// Reads the feed ahead of a sink, by at most one batch.
final class PageBuffer: Sendable {
    /// It can take further pages from the buffer.
    typealias Consumer = (PageBatch, PageBuffer) async throws -> Void

    private let batch = Mutex(PageBatch())
    private let filled = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    private let taken = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    /// Calls `consume` with all pages that arrived since its last call, and at least every second.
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
                }
            }
            for await _ in buffer.filled.stream { try await consume(buffer.take(), buffer) }
            try await group.next()
            throw CancellationError()
        }
    }

    private func add(_ page: FeedPage) async throws {
        batch.withLock { $0.add(page) }
        filled.continuation.yield()
        var signals = taken.stream.makeAsyncIterator()
        while batch.withLock(\.isFull) {
            guard await signals.next() != nil else { throw CancellationError() }
        }
    }

    func take() -> PageBatch {
        defer { taken.continuation.yield() }
        return batch.withLock { exchange(&$0, with: PageBatch()) }
    }
}
