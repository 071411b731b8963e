// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication
internal import MeshTrust

/// Collects the effects of one step in order, and counts events across steps.
struct Output {
    private(set) var counters: EngineCounters = EngineCounters()
    private var effects: [Effect] = []

    mutating func emit(_ effect: Effect) { effects.append(effect) }

    mutating func request(_ request: StoreRequest) { emit(.store(request)) }

    mutating func send(_ message: LinkMessage, to id: LinkID) { emit(.send(id, message)) }

    mutating func count(_ event: EngineEvent, _ count: UInt64 = 1) { counters.add(event, count) }

    mutating func count(refused refusal: Refusal) { counters.add(refused: refusal) }

    /// Closes an established link. It stays in the link table until the host reports `linkDown`.
    mutating func close(_ link: Link, _ reason: CloseReason) {
        count(.linkClosed)
        emit(.close(link.id, reason: reason))
    }

    /// Closes a connection that is not in the link table. Its `linkDown` will be ignored, so the
    /// reason is logged here.
    mutating func reject(_ id: LinkID, peer: Certificate, _ reason: CloseReason) {
        emit(.log(.linkEnded(with: peer, reason), id))
        emit(.close(id, reason: reason))
    }

    mutating func takeEffects() -> [Effect] { exchange(&effects, with: []) }
}

/// A peer's misbehaviour, for which the engine may close the link.
enum PeerFault: Error, Equatable {
    /// The message breaks the protocol. The event is counted, and the link closes at once.
    case violation(CloseReason, EngineEvent)
    /// A signature does not verify. The link closes if that happens repeatedly.
    case forgery(CloseReason.Forgery, cause: String? = nil)

    /// Decodes what a peer has sent. A failure is a violation.
    static func decode<Value>(
        _ bytes: [UInt8], with decoder: ([UInt8]) throws(WireError) -> Value,
        as part: CloseReason.Part = .message, counting event: EngineEvent = .messageMalformed
    ) throws(PeerFault) -> Value {
        do { return try decoder(bytes) } catch { throw .violation(.malformed(part, error), event) }
    }
}

extension CloseReason.Forgery {
    var cause: String {
        switch self {
        case .records: "a commit has a wrong signature"
        case .certificates: "a certificate was not accepted under this server's root keys"
        case .revocations: "a revocation does not verify under this server's root keys"
        case .holdings: "an acknowledgement has a wrong signature"
        case .reports: "a health report has a wrong signature"
        }
    }

    /// Whether a sound peer can cause it, because a key rotation has reached only one end.
    package var dependsOnRootKeys: Bool { self == .certificates || self == .revocations }
}
