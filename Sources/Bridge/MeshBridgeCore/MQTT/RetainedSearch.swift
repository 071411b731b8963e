// SPDX-License-Identifier: Apache-2.0

/// Finds the retained messages of records that were erased (permanently removed) from the mesh.
///
/// MQTT does not mark the end of the retained messages, and an ACL can withhold them silently. So
/// the sink subscribes, publishes the erasure's event, and expects to receive that event back.
package struct RetainedSearch: Sendable {
    private static let topicsMax = 10_000

    package private(set) var topics: [String] = []
    private let erasure: PublishedErasure
    private let event: [UInt8]
    private var response: DeliveryOutcome?
    private var hasEcho = false

    package init(_ erasure: PublishedErasure, event: [UInt8]) {
        self.erasure = erasure
        self.event = event
    }

    /// The idle time that ends the search. Some brokers interleave retained and live messages.
    package var timeout: Duration {
        guard let response else { return .seconds(30) }
        return hasEcho || response != .confirmed ? .milliseconds(300) : .seconds(3)
    }

    /// The erasure's outcome once `topics` are cleared; nil if the broker has not responded.
    package var outcome: DeliveryOutcome? {
        guard response == .confirmed else { return response }
        if topics.count == Self.topicsMax { return .deferred("MQTT: clearing erased topics") }
        return hasEcho
            ? .confirmed
            : .refused("MQTT: the sink must be allowed to read its topics, to find erased values")
    }

    /// Returns whether the packet belongs to the search, rather than to another publisher.
    package mutating func add(_ packet: MQTTPacket) -> Bool {
        switch packet {
        case .published(_, let reason): response = reason.outcome
        case .message(let message, _, isRetained: true):
            if topics.count < Self.topicsMax, erasure.covers(message.body ?? []) {
                topics.append(message.topic)
            }
        case .message(let message, _, _) where message.body == event: hasEcho = true
        default: return false
        }
        return true
    }
}
