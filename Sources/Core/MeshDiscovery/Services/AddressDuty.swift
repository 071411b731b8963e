// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides whether this server holds the address that the servers of its site share.
///
/// Whoever holds it has said so in a record, and keeps it as long as it is there. Where it is not,
/// the others take over in their order, each after those before it had time to. On two sides of a
/// cut each has a holder; once they meet the record has one value again, and the other leaves. The
/// article `ServiceDiscovery` says more.
package struct AddressDuty: Sendable {
    /// For how long each waits for the one before it in order.
    package static let patience = Duration.milliseconds(300)

    /// So many turns a server that is not ready leaves to others.
    private static let turnsOfOthers = 10

    /// What is known at a moment.
    package struct View: Sendable {
        /// Who said last that it holds the address; nil if nobody ever did.
        package let holder: NodeID?
        /// The servers that take part and answer now, this one among them.
        package let present: Set<NodeID>
        /// Whether this server may serve apps.
        package let isReady: Bool
        /// Whether this server cannot have the address now, or has just started: what it knows may
        /// be old.
        package let isBarred: Bool

        /// Describes a moment.
        package init(
            holder: NodeID?, present: Set<NodeID>, isReady: Bool, isBarred: Bool = false
        ) {
            (self.holder, self.present) = (holder, present)
            (self.isReady, self.isBarred) = (isReady, isBarred)
        }
    }

    /// What to do.
    package enum Step: Sendable {
        /// Keep the address.
        case hold
        /// Say that this server holds it, and hold it.
        case claim
        /// Do not have it.
        case leave
    }

    private let own: NodeID
    private var missing: (holder: NodeID?, since: Instant)?

    /// The duty of a server.
    package init(of own: NodeID) { self.own = own }

    /// Judges what is known now.
    package mutating func decide(_ view: View, at now: Instant) -> Step {
        if view.isBarred { return .leave }
        if let holder = view.holder, holder == own || view.present.contains(holder) {
            missing = nil
            return holder == own ? .hold : .leave
        }
        if missing?.holder != view.holder || missing == nil { missing = (view.holder, now) }
        guard let since = missing?.since else { return .leave }
        let place = view.present.sorted().firstIndex(of: own) ?? 0
        // One that had better not serve is better than none. The first waits too: a line may be
        // lost for a moment.
        let turn = 1 + (view.isReady ? place : place + Self.turnsOfOthers)
        return now.since(since) >= Self.patience * turn ? .claim : .leave
    }
}
