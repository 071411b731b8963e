// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership

/// Tracks whether this server can be its site's gateway, which carries the traffic to other sites.
/// The site's other servers (neighbours) use the announced state to elect the gateway.
///
/// A gateway forwards only what it has stored, so it needs a working store as well as a link.
struct Uplink {
    /// A gateway without a link for this long reports a failure, so that a neighbour takes over.
    private static let linkTimeout: Duration = .seconds(3)
    /// The store counts as failed if it takes longer than this to save a peer's records.
    private static let storeTimeout: Duration = .seconds(15)

    /// A hold-down is a waiting period after a failure. It keeps the gateway role from flapping.
    private var storeHoldDown: HoldDown = HoldDown()
    private var linkHoldDown: HoldDown = HoldDown()
    private var unlinkedSince: Instant?
    private var hasLinkFailed: Bool = false
    private var ingestsSubmitted: UInt64 = 0
    private var ingestsCompleted: UInt64 = 0
    /// The newest ingest (a peer's message to save) that was in the store's queue at `since`.
    private var timedIngest: (number: UInt64, since: Instant)?

    func isStoreWorking(now: Instant) -> Bool { storeHoldDown.isOver(now: now) }

    /// Whether a server that stopped being the gateway because it had no link may try again.
    func mayBeGatewayAgain(now: Instant) -> Bool {
        isStoreWorking(now: now) && linkHoldDown.isOver(now: now)
    }

    mutating func storeFailed(now: Instant) { storeHoldDown.failed(now: now) }

    mutating func linkFailed(now: Instant) {
        if !hasLinkFailed { linkHoldDown.failed(now: now) }
        hasLinkFailed = true
    }

    mutating func ingestSubmitted() { ingestsSubmitted += 1 }

    mutating func ingestCompleted() { ingestsCompleted += 1 }

    /// Marks the store as failed if it is too slow. The queue of a busy store is never empty, so
    /// this measures how long one ingest takes to pass through the queue.
    mutating func checkIngestDelay(now: Instant) {
        let isTimerFree: Bool = (timedIngest?.number ?? 0) <= ingestsCompleted
        if isTimerFree {
            timedIngest = ingestsSubmitted > ingestsCompleted ? (ingestsSubmitted, now) : nil
        }
        if now.since(timedIngest?.since ?? now) > Self.storeTimeout { storeFailed(now: now) }
    }

    /// Returns what to announce to the neighbours.
    ///
    /// - Parameter needsLink: whether this server is the gateway and knows where to dial.
    mutating func state(hasLink: Bool, needsLink: Bool, now: Instant) -> Presence.WAN {
        if hasLink { hasLinkFailed = false }
        unlinkedSince = (needsLink && !hasLink) ? (unlinkedSince ?? now) : nil
        if let unlinkedSince, now.since(unlinkedSince) > Self.linkTimeout { linkFailed(now: now) }
        if hasLinkFailed || !isStoreWorking(now: now) { return .broken }
        return hasLink ? .linked : .untried
    }
}
