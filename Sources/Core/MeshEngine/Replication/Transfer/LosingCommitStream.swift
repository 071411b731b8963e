// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Tracks the return of losing commits to the peer that wrote them. If a peer signs two commits for
/// one sequence number (a fork), one commit loses, and the peer must write its records again.
///
/// There may be many and no anti-entropy round waits for them, so they are sent in pages while the
/// link is otherwise idle.
struct LosingCommitStream {
    private enum Phase {
        case idle
        /// The next page has yet to be requested from the store.
        case waiting
        /// The store is reading a page, which may miss a commit that was added meanwhile.
        case reading(hasMore: Bool)
        /// All pages were sent. The pong to the next ping confirms their receipt.
        case sent
        case awaitingPong
    }

    private var phase = Phase.idle
    /// The store's cursor, after which the next page begins.
    private var last: UInt64 = 0

    var isIdle: Bool { if case .idle = phase { true } else { false } }
    var isSent: Bool { if case .sent = phase { true } else { false } }
    var isReading: Bool { if case .reading = phase { true } else { false } }

    mutating func begin() {
        precondition(isIdle, "a transfer is already in progress")
        (phase, last) = (.waiting, 0)
    }

    /// Records that the store has another losing commit for the peer.
    mutating func add() {
        switch phase {
        case .reading: phase = .reading(hasMore: true)
        case .waiting: break
        case .idle, .sent, .awaitingPong: phase = .waiting
        }
    }

    /// Returns the request for the next page, if one should be read now.
    mutating func next(of node: NodeID) -> StreamRequest? {
        guard case .waiting = phase else { return nil }
        phase = .reading(hasMore: false)
        return .losers(of: node, after: last)
    }

    /// - Parameter rest: the request for the following page; nil after the last.
    mutating func didRead(rest: StreamRequest?) {
        guard case .reading(let hasMore) = phase else {
            preconditionFailure("no read was in progress")
        }
        if case .losers(_, let number) = rest {
            (phase, last) = (.waiting, number)
        } else {
            phase = hasMore ? .waiting : .sent
        }
    }

    mutating func pinged() { if case .sent = phase { phase = .awaitingPong } }

    /// - Returns: whether this pong confirms the transfer.
    mutating func receivedPong() -> Bool {
        guard case .awaitingPong = phase else { return false }
        phase = .idle
        return true
    }
}
