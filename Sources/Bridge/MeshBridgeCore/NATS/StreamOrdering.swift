// SPDX-License-Identifier: Apache-2.0

/// Decides how a sink publishes so that a full JetStream stream neither reorders nor loses events.
///
/// Where possible it chains messages: each names its predecessor in `Nats-Expected-Last-Msg-Id`, so
/// the server stores nothing after a refused one. That fails if there is another publisher, or if
/// the stream is replicated, because a replica that catches up does not learn the last id. The sink
/// then keeps only one event of each scope in flight.
package struct StreamOrdering: Sendable {
    private var isReplicated = false
    private var canFill = false
    private var isShared = false
    /// A replicated stream of NATS 2.10 remembers the id of a message that it has refused, and
    /// acknowledges a retry as a duplicate without storing it. So each retry gets another id.
    private var refusals: [String: Int] = [:]

    package init() {}

    package var isChained: Bool { canFill && !isShared && !isReplicated }
    package var window: SendWindow { canFill && !isChained ? .onePerScope : .batch }
    /// The most messages in flight. A refusal wastes the rest of a chain.
    package var countMax: Int { isChained ? 128 : .max }

    package mutating func update(_ stream: StreamState) {
        isReplicated = stream.replicas > 1
        canFill = canFill || stream.refusesWhenFull
    }

    package mutating func endBatch() { refusals = [:] }

    package func messageID(for deliveryID: String) -> String {
        refusals[deliveryID].map { "\(deliveryID)~\($0)" } ?? deliveryID
    }

    package static func deliveryID(of messageID: String) -> String {
        String(messageID.prefix { $0 != "~" })
    }

    /// Returns nil for a message that was rejected only because its chain was broken.
    package mutating func outcome(
        of response: StreamResponse, after previous: StreamResponse?, id: String
    ) throws(BridgeError) -> DeliveryOutcome? {
        switch response {
        case .duplicate(sequence: 0), .failed(StreamResponse.duplicateInProcess, _):
            return .deferred("NATS: waiting for an earlier attempt to leave the duplicate window")
        case .stored, .duplicate: return .confirmed
        case .failed(StreamResponse.tooLarge, let reason): return .refused(reason)
        case .failed(StreamResponse.wrongStream, let reason): throw BridgeError(reason)
        case .failed(StreamResponse.wrongLastID, _):
            if case .stored = previous { isShared = true }
            return nil
        case .failed(_, let reason):
            canFill = true
            if isReplicated { refusals[id, default: 0] += 1 }
            return .deferred(reason)
        }
    }
}
