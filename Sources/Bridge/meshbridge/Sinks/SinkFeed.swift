// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Follows the feed with missed erasures, or without them if the server or the token forbids it.
struct SinkFeed {
    /// How long a sink goes without missed erasures before it asks again.
    private static let fallbackPeriod = Duration.seconds(600)

    private struct FallbackEnded: Error {}

    let site: SiteClient
    let monitor: Monitor

    /// Returns when the caller should call it again, with the progress of that time.
    func follow(from progress: SinkProgress, consume: PageBuffer.Consumer) async throws {
        var hasPage = false
        do {
            try await PageBuffer.follow(progress.requestWithErasures, at: site) { batch, buffer in
                if batch.progress != nil, !exchange(&hasPage, with: true) {
                    monitor.setWarning("missed_erasures", nil)
                }
                try await consume(batch, buffer)
            }
        } catch let problem as Problem where !hasPage && problem.mayRefuseErasures {
            try await follow(progress.request, despite: problem, consume: consume)
        }
    }

    private func follow(
        _ request: FeedRequest, despite problem: Problem, consume: PageBuffer.Consumer
    ) async throws {
        let cause = problem.status == 403 ? describe(problem) : "the server is older than 0.3.0"
        let end = ContinuousClock.now + Self.fallbackPeriod
        do {
            try await PageBuffer.follow(request, at: site) { batch, buffer in
                if batch.progress != nil {
                    monitor.setWarning(
                        "missed_erasures", "cannot receive missed erasures: \(cause)")
                }
                try await consume(batch, buffer)
                if batch.isCaughtUp, ContinuousClock.now >= end { throw FallbackEnded() }
            }
        } catch is FallbackEnded {}
    }
}

extension Problem {
    /// An old server responds 400 to a request for erasures, and a token for a prefix gets 403.
    var mayRefuseErasures: Bool { status == 400 || status == 403 }
}
