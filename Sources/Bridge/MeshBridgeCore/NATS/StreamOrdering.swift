// SPDX-License-Identifier: Apache-2.0

/// Decides how a sink publishes so that a full stream neither reorders nor loses events.
///
/// In a chain, each message names its predecessor in `Nats-Expected-Last-Msg-Id`, so the server
/// stores nothing behind a refused one. Another publisher breaks every chain, and a replica that
/// catches up does not learn the last id. Such streams get one event of a scope at a time.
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

    /// Returns nil for a message that only its place in a chain kept out.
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
