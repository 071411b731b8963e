// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// A change feed event on its way to a sink's target.
///
/// In a reset, the feed resends all current values of a scope (a namespace, or one site's part of
/// it) between a `reset` and a `complete` marker. Consumers delete whatever was not resent.
package struct Delivery: Sendable {
    package let event: FeedEvent
    /// The id of the reset that this event is part of. It is always nil for log entries.
    package let snapshot: String?

    package init(_ event: FeedEvent, snapshot: String? = nil) {
        self.event = event
        self.snapshot = snapshot
    }

    /// The id by which a broker drops duplicates. It includes the reset's id, because resent values
    /// must not be dropped.
    package var id: String {
        switch event.type {
        case .change: snapshot.map { "\(event.id)-\($0)" } ?? event.id
        case .reset, .complete: "\(event.id)-\(event.type.rawValue)"
        case .retraction, .expiry, .erasure: event.id
        }
    }

    /// Equal for events whose order matters.
    package var partitionKey: String { event.key.map { "\(event.scope)/\($0)" } ?? event.scope }
}

/// Turns the events of one feed connection into deliveries. It tracks resets, and drops echoes:
/// writes that came from the sink's own broker.
package struct DeliveryPlanner: Sendable {
    private let skippedOrigins: Set<String>
    /// The ids of the resets in progress, by scope.
    private var resets: [String: String] = [:]
    /// The erasures and retractions among the last deliveries.
    package private(set) var removals: [FeedEvent] = []

    package init(skippedOrigins: Set<String>) { self.skippedOrigins = skippedOrigins }

    package var isResetting: Bool { !resets.isEmpty }

    package mutating func deliveries(for events: [FeedEvent]) -> [Delivery] {
        removals = []
        let deliveries: [Delivery] = events.compactMap { event in
            switch event.type {
            case .reset:
                resets[event.scope] = event.id
                return Delivery(event, snapshot: event.id)
            case .complete:
                return Delivery(event, snapshot: resets.removeValue(forKey: event.scope))
            case .retraction, .erasure:
                removals.append(event)
                return Delivery(event)
            // A target is an archive: it keeps what the mesh no longer stores.
            case .expiry: return nil
            case .change:
                let snapshot = event.isLogEntry ? nil : resets[event.scope]
                // A snapshot has to be complete, so it includes echoes.
                let isEcho = snapshot == nil && event.origin.map(skippedOrigins.contains) == true
                return isEcho ? nil : Delivery(event, snapshot: snapshot)
            }
        }
        return removals.isEmpty ? deliveries : Removals.applied(within: deliveries)
    }

    /// The delivery for a replayed dead letter. A value joins any reset of its scope that is in
    /// progress, because the consumer would otherwise delete it at `complete`.
    package func delivery(replaying event: FeedEvent) -> Delivery {
        let isState = event.type == .change && !event.isLogEntry
        return Delivery(event, snapshot: isState ? resets[event.scope] : nil)
    }
}

extension FeedEvent {
    package var isLogEntry: Bool { merge == "log" }
}
