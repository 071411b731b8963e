// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication

/// The state machine for anti-entropy on a link that the peer has dialled. It responds to each
/// message with digests once and in order, and confirms the end of a round after it has sent the
/// requested commits.
struct SyncResponder {
    private enum Phase {
        case idle
        /// The store is computing a response. Messages that arrive meanwhile are queued.
        case reading(waiting: [SyncMessage])
        /// A response was sent, and the peer will send another message or `syncEnd`.
        case awaitingMessage(SyncSession)
    }

    enum Arrival {
        case begins(SyncMessage)
        case continues(SyncSession, SyncMessage)
        case queued
        case refused(CloseReason)
    }

    private var phase = Phase.idle
    /// The number of the peer's `syncEnd` messages that this end has yet to confirm.
    private var endsDue = 0
    /// Whether the peer has ended a round whose commits the store has yet to process.
    private(set) var isIngesting: Bool = false

    var isIdle: Bool { if case .idle = phase { true } else { false } }

    mutating func receive(_ message: SyncMessage, limits: EngineLimits) -> Arrival {
        switch phase {
        case .reading(var waiting):
            guard waiting.count < limits.turnsWaiting else { return .refused(.tooManySyncMessages) }
            waiting.append(message)
            phase = .reading(waiting: waiting)
            return .queued
        case .idle:
            guard message.isFirst else { return .refused(.syncBeforeSummary) }
            phase = .reading(waiting: [])
            return .begins(message)
        case .awaitingMessage(let session):
            phase = .reading(waiting: [])
            return message.isFirst ? .begins(message) : .continues(session, message)
        }
    }

    /// Records that a response was sent, and returns the next queued message, if there is one.
    ///
    /// - Parameter session: the state for the next message; nil if the round needs no more.
    mutating func responded(_ session: SyncSession?, limits: EngineLimits) -> Arrival? {
        guard case .reading(let waiting) = phase else {
            preconditionFailure("no response was being computed")
        }
        phase = session.map(Phase.awaitingMessage) ?? .idle
        guard let first = waiting.first else { return nil }
        let arrival = receive(first, limits: limits)
        if case .reading = phase { phase = .reading(waiting: Array(waiting.dropFirst())) }
        return arrival
    }

    /// Takes the peer's `syncEnd`, and returns false if too many are unconfirmed.
    mutating func receiveEnd(limits: EngineLimits) -> Bool {
        if case .awaitingMessage = phase { phase = .idle }
        guard endsDue < limits.turnsWaiting else { return false }
        endsDue += 1
        isIngesting = true
        return true
    }

    /// Call this when the store has processed everything that the peer has sent.
    mutating func ingestedAll() { isIngesting = false }

    /// Call this when all requested commits are sent. Returns how many `syncEnd` messages to send.
    mutating func sentAll() -> Int { exchange(&endsDue, with: 0) }
}
