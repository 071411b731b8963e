// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Whom this server asks for rights to take from counters, while writes of apps wait for them.
///
/// One server at a time, whoever may take most first: asked at once, all would give, and the next
/// customer would find them gone. The answer is a record, so whatever comes of the one that was
/// asked ends the wait; the app's write is then tried again.
package struct RightsSearch: Sendable {
    /// A write that waits.
    package struct Want: Sendable {
        /// Its number.
        package let number: UInt64
        /// What is lacking.
        package let message: RightsMessage
        /// Who may be asked, in order.
        package var holders: [CounterRights.Holder]
        /// When its app waits no longer; nil for as long as there is somebody to ask.
        package let until: Instant?

        /// Describes a write that waits.
        package init(
            number: UInt64, _ message: RightsMessage, holders: [CounterRights.Holder],
            until: Instant? = nil
        ) {
            (self.number, self.message, self.holders) = (number, message, holders)
            self.until = until
        }

        fileprivate func isOver(_ now: Instant) -> Bool { until.map { now >= $0 } ?? false }
    }

    /// What follows.
    package enum Effect: Hashable, Sendable {
        /// Ask a server.
        case ask(NodeID, RightsMessage)
        /// The write may be tried again, since this server has written something; nil where nobody
        /// is left to ask.
        case answer(UInt64, from: CounterRights.Holder?)
    }

    private struct Waiting {
        var want: Want
        let holder: CounterRights.Holder
        let node: NodeID
        let since: Instant
    }

    /// How long one server may take.
    package static let patience = Duration.milliseconds(200)
    /// Most writes that wait; more are answered at once.
    package static let wantsMax = 4096

    private var waiting: [Waiting] = []
    /// The succession that the store was last given.
    package var succession = RightsSuccession()

    /// Nobody waits.
    package init() {}

    /// Begins to ask for a write, or goes on with the next server.
    ///
    /// - Parameter linked: finds the node of a name, if it is linked.
    package mutating func seek(
        _ want: Want, now: Instant, linked: (UInt64) -> NodeID?
    ) -> [Effect] {
        var want = want
        while !want.holders.isEmpty, waiting.count < Self.wantsMax, !want.isOver(now) {
            let holder = want.holders.removeFirst()
            guard let node = linked(holder.name) else { continue }
            // What another write has asked for there is on its way.
            let isAsked = waiting.contains {
                $0.node == node && $0.want.message.key == want.message.key
                    && $0.want.message.scope == want.message.scope
            }
            waiting.append(Waiting(want: want, holder: holder, node: node, since: now))
            return isAsked ? [] : [.ask(node, want.message)]
        }
        return [.answer(want.number, from: nil)]
    }

    /// Records of a node came.
    package mutating func came(from node: NodeID, in scope: Scope) -> [Effect] {
        if waiting.isEmpty { return [] }
        let done = waiting.filter { $0.node == node && $0.want.message.scope == scope }
        waiting.removeAll { $0.node == node && $0.want.message.scope == scope }
        return done.map { .answer($0.want.number, from: $0.holder) }
    }

    /// Goes on to the next server for whoever has waited too long.
    package mutating func tick(now: Instant, linked: (UInt64) -> NodeID?) -> [Effect] {
        func isLate(_ one: Waiting) -> Bool {
            now.since(one.since) >= Self.patience || one.want.isOver(now)
        }
        let late = waiting.filter(isLate)
        if late.isEmpty { return [] }
        waiting.removeAll(where: isLate)
        return late.flatMap { seek($0.want, now: now, linked: linked) }
    }
}
