// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Finds the changes that a sink must no longer deliver. An erasure permanently removes the values
/// of some keys, and a retraction withdraws an author's log entries after a sequence number.
package struct Removals: Sendable {
    private var byScope: [String: [(event: FeedEvent, matcher: ErasureMatcher?)]] = [:]

    package init(_ events: [FeedEvent] = []) { for event in events { add(event) } }

    package var isEmpty: Bool { byScope.isEmpty }

    /// Leaves out the changes that a later event of the same list removes.
    static func applied(within deliveries: [Delivery]) -> [Delivery] {
        var removals = Removals()
        return deliveries.reversed().filter { delivery in
            removals.add(delivery.event)
            return !removals.covers(delivery.event)
        }.reversed()
    }

    package func covers(_ change: FeedEvent) -> Bool {
        // Deletions are always delivered, because a target may need one to remove the erased value.
        guard change.type == .change, change.deleted != true else { return false }
        return (byScope[change.scope] ?? []).contains { removal, matcher in
            if let matcher { return matcher.covers(change) }
            if let key = removal.key { return change.key?.utf8.elementsEqual(key.utf8) == true }
            // An author and a writer generation (`life`) identify the log of a retraction.
            return removal.author == change.author && removal.life == change.life
                && (change.sequence ?? 0) > (removal.sequence ?? .max)
        }
    }

    private mutating func add(_ event: FeedEvent) {
        guard event.type == .erasure || event.type == .retraction else { return }
        byScope[event.scope, default: []].append((event, event.erased.map(ErasureMatcher.init)))
    }
}
