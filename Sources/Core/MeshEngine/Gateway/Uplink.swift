// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshMembership

/// Whether this server can carry its site's traffic. Neighbours elect the gateway by the result.
///
/// A gateway forwards only what it has stored, so it needs a working store as well as a link.
struct Uplink {
    /// A gateway that has had no link for this long lets a neighbour try.
    private static let linkTimeout: Duration = .seconds(3)
    /// A store that takes longer for a peer's records is the site's bottleneck.
    private static let storeTimeout: Duration = .seconds(15)

    private var storeHoldDown: HoldDown = HoldDown()
    private var linkHoldDown: HoldDown = HoldDown()
    private var unlinkedSince: Instant?
    private var hasLinkFailed: Bool = false
    private var submitted: UInt64 = 0
    private var completed: UInt64 = 0
    /// The newest message that was in the store's queue at `since`.
    private var timed: (number: UInt64, since: Instant)?

    func isStoreWorking(now: Instant) -> Bool { storeHoldDown.isOver(now: now) }

    /// Whether a server that lost the role for want of a link may try to get it back.
    func mayReclaim(now: Instant) -> Bool {
        isStoreWorking(now: now) && linkHoldDown.isOver(now: now)
    }

    mutating func storeFailed(now: Instant) { storeHoldDown.failed(now: now) }

    mutating func ingestSubmitted() { submitted += 1 }

    mutating func ingestCompleted() { completed += 1 }

    /// Fails a store that works too slowly. A busy store always has a queue, so this times one
    /// message through it.
    mutating func checkIngestDelay(now: Instant) {
        if timed.map({ $0.number <= completed }) ?? true {
            timed = submitted > completed ? (submitted, now) : nil
        }
        if let timed, now.since(timed.since) > Self.storeTimeout { storeFailed(now: now) }
    }

    /// Returns what to announce to the neighbours.
    ///
    /// - Parameter needsLink: whether this server is the gateway and knows where to dial.
    mutating func state(hasLink: Bool, needsLink: Bool, now: Instant) -> Presence.WAN {
        if hasLink { hasLinkFailed = false }
        unlinkedSince = needsLink && !hasLink ? unlinkedSince ?? now : nil
        if let unlinkedSince, !hasLinkFailed, now.since(unlinkedSince) > Self.linkTimeout {
            hasLinkFailed = true
            linkHoldDown.failed(now: now)
        }
        if hasLinkFailed || !isStoreWorking(now: now) { return .broken }
        return hasLink ? .linked : .untried
    }
}
