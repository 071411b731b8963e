// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// The pages that a sink has read from the change feed but not yet begun to deliver.
///
/// That is normally one batch. But a server closes a feed that is not read for a minute, and
/// reconnecting restarts a reset (a resend of all current records) from its beginning. A sink with
/// a slow target therefore buffers more during a reset.
package struct ReadAhead: Sendable {
    package static let batchesMax = 100
    private static let slowBatch = Duration.seconds(20)

    private var closed: [PageBatch] = []
    private var open = PageBatch()
    private var isResetting = false

    package init() {}

    package var isEmpty: Bool { closed.isEmpty && open.progress == nil }

    /// - Parameter busy: how long the sink has spent on its current batch.
    package func hasCapacity(busy: Duration) -> Bool {
        closed.count < (isResetting && busy >= Self.slowBatch ? Self.batchesMax : 1)
    }

    package mutating func add(_ page: FeedPage) {
        open.add(page)
        if page.events.contains(where: { $0.type == .reset }) { isResetting = true }
        // Close the batch when a reset ends, because a requested snapshot counts as done only after
        // a batch whose last page has caught up.
        let endsReset = page.caughtUp && exchange(&isResetting, with: false)
        if open.isFull || endsReset { closed.append(exchange(&open, with: PageBatch())) }
    }

    package mutating func take() -> PageBatch {
        closed.isEmpty ? exchange(&open, with: PageBatch()) : closed.removeFirst()
    }
}
