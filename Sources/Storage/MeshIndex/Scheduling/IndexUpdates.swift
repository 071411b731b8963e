// SPDX-License-Identifier: Apache-2.0

internal import MeshRules
internal import MeshStore

/// Decides when an index applies its namespace's changes: at once for a query, and otherwise in the
/// background.
package struct IndexUpdates: Sendable {
    /// A record that is overwritten moves to the end of the feed, so a query reads on past its
    /// starting point. This many further slices bound its wait while writes outpace the index.
    private static let extraSlicesMax: Int = 8

    private let follower: IndexFollower
    private let wakeups: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
        AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))

    init(of follower: IndexFollower) { self.follower = follower }

    /// Makes a namespace's index complete, and current unless the disk is full. It waits up to
    /// `timeout` for a build.
    func prepare(_ namespace: String, timeout: Duration = .seconds(1)) async throws -> IndexSpec {
        let spec = try IndexSpec(of: namespace, in: follower.store)
        // Catching up discards an index that the feed cannot continue. The second pass rebuilds it.
        for _ in 0..<2 {
            try await follower.require(spec)
            if let index = follower.index(of: namespace), !index.isComplete {
                await index.buildEnded.wait(for: timeout)
                _ = try follower.completeIndex(spec)
            }
            do { try await catchUp(namespace) } catch  where StoreError(error) == .diskFull {
                // The query goes on only if its result will say that the index is stale.
                guard follower.index(of: namespace)?.isStale == true else { throw error }
            }
            if follower.index(of: namespace)?.isComplete == true { break }
        }
        _ = try follower.completeIndex(spec)
        return spec
    }

    /// Applies the writes to a namespace that were acknowledged before the call.
    package func catchUp(_ namespace: String) async throws {
        let target: FeedPosition = follower.store.lastPosition
        guard follower.lags(namespace), let index = follower.index(of: namespace) else { return }
        try await index.turn.withPermit {
            var extraSlices: Int = 0
            while extraSlices <= Self.extraSlicesMax, follower.lags(namespace) {
                try Task.checkCancellation()
                guard let reached: FeedPosition = try await applySlice(of: namespace) else {
                    return
                }
                if reached >= target { extraSlices += 1 }
            }
        }
    }

    func wakeIfLagging() {
        if follower.namespaces.contains(where: follower.lags) { wakeups.continuation.yield() }
    }

    /// Keeps the indexes current in the background, until the task is cancelled.
    package func run() async {
        for await _ in wakeups.stream {
            for namespace in follower.namespaces where follower.lags(namespace) {
                let start: ContinuousClock.Instant = .now
                await advance(namespace)
                // Nobody waits for this work, so it takes at most half of a core.
                do { try await Task.sleep(for: .now - start) } catch { return }
            }
        }
    }

    private func advance(_ namespace: String) async {
        guard let turn = follower.index(of: namespace)?.turn, turn.tryAcquire() else { return }
        defer { turn.release() }
        do {
            try await follower.queue.run { try follower.dropIfObsolete(namespace) }
            if try await applySlice(of: namespace) != nil { wakeups.continuation.yield() }
        } catch {
            // The store reports its own outages.
            if isOutage(error) { return }
            follower.store.report(operation: "update the query index", error: error)
        }
    }

    private func applySlice(of namespace: String) async throws -> FeedPosition? {
        try await follower.queue.run { try follower.applySlice(of: namespace) }
    }
}
