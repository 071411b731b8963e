// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides whether this server holds the virtual IP address that the servers of its site share.
///
/// The holder is named in a replicated record, and keeps the address while it is reachable. If it
/// fails, the others claim the address in order of node ID, each after a longer delay. During a
/// network partition each side has a holder. Afterwards the record converges on one of them, and
/// the other releases the address.
package struct SharedAddressElection: Sendable {
    /// The additional delay for each position in the takeover order.
    package static let takeoverDelay = Duration.milliseconds(300)

    /// A server that is not ready moves back by this many positions.
    private static let unreadyPenalty = 10

    package struct View: Sendable {
        /// The server that last claimed the address; nil if none ever has.
        package let holder: NodeID?
        /// The participating servers that are reachable, including this one.
        package let reachable: Set<NodeID>
        package let isReady: Bool
        /// Whether this server cannot take the address now, or has just started and may be stale.
        package let isIneligible: Bool

        package init(
            holder: NodeID?, reachable: Set<NodeID>, isReady: Bool, isIneligible: Bool = false
        ) {
            (self.holder, self.reachable) = (holder, reachable)
            (self.isReady, self.isIneligible) = (isReady, isIneligible)
        }
    }

    package enum Action: Sendable {
        case hold
        /// Record this server as the holder, and take the address.
        case claim
        case release
    }

    private let own: NodeID
    private var missing: (holder: NodeID?, since: Instant)?

    package init(of own: NodeID) { self.own = own }

    package mutating func decide(_ view: View, at now: Instant) -> Action {
        if view.isIneligible { return .release }
        if let holder = view.holder, holder == own || view.reachable.contains(holder) {
            missing = nil
            return holder == own ? .hold : .release
        }
        if missing?.holder != view.holder || missing == nil { missing = (view.holder, now) }
        guard let since = missing?.since else { return .release }
        let position = view.reachable.sorted().firstIndex(of: own) ?? 0
        // A holder that is not ready is better than none. Even the first candidate waits, because
        // the link to the holder may be down only briefly.
        let steps = 1 + (view.isReady ? position : position + Self.unreadyPenalty)
        return now.since(since) >= Self.takeoverDelay * steps ? .claim : .release
    }
}
