// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Keeps the proofs of `PurgeConditions` recent for the peers that are too busy for equal digests.
/// An idle peer is never asked, because its anti-entropy rounds prove the same.
struct PurgeBarriers {
    private static let interval: Duration = .seconds(120)

    private var nextRequest: Instant = Instant(nanoseconds: 0)

    mutating func request(
        _ scopes: [Scope], links: LinkTable, progress: PeerProgress, inclusions: inout Inclusions,
        now: Instant
    ) {
        guard !scopes.isEmpty, nextRequest <= now else { return }
        nextRequest = now.advanced(by: Self.interval)
        for scope in scopes {
            for id in Broadcast.candidates(for: scope, in: links) {
                guard let link = links[id],
                    !PurgeConditions.isRecent(progress.lastInSync(link.node), on: link, now: now)
                else { continue }
                inclusions.refresh(scope, on: link, now: now)
            }
        }
    }
}
