// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Sends the peer of a link its own commits that lost their place here, page by page, whenever it
/// is sent nothing else: they may be many, and no comparison waits for them.
struct LosersOffer {
    private enum Phase {
        case resting
        /// A page is to be read.
        case waiting
        /// One is read. There may be news behind the last.
        case reading(hasNews: Bool)
        /// All were sent; the next ping asks whether the peer has come that far.
        case sent
        case asked
    }

    private var phase = Phase.resting
    /// The number of the last that was sent.
    private var last: UInt64 = 0

    /// Whether the peer has all of them, or was offered none.
    var isResting: Bool { if case .resting = phase { true } else { false } }
    var isSent: Bool { if case .sent = phase { true } else { false } }
    var isReading: Bool { if case .reading = phase { true } else { false } }

    /// All are to be sent, from the first.
    mutating func begin() {
        precondition(isResting, "what is on its way is not begun anew")
        (phase, last) = (.waiting, 0)
    }

    /// One more has come.
    mutating func add() {
        switch phase {
        case .reading: phase = .reading(hasNews: true)
        case .waiting: break
        case .resting, .sent, .asked: phase = .waiting
        }
    }

    /// The page that is to be read now; nil for none.
    mutating func next(of node: NodeID) -> StreamRequest? {
        guard case .waiting = phase else { return nil }
        phase = .reading(hasNews: false)
        return .losers(of: node, after: last)
    }

    /// A page was read, and this is left.
    mutating func read(rest: StreamRequest?) {
        guard case .reading(let hasNews) = phase else {
            preconditionFailure("what was read was asked for")
        }
        if case .losers(_, let number) = rest {
            (phase, last) = (.waiting, number)
        } else {
            phase = hasNews ? .waiting : .sent
        }
    }

    /// The peer is sent a ping.
    mutating func pinged() { if case .sent = phase { phase = .asked } }

    /// The peer answers a ping.
    ///
    /// - Returns: whether it has shown just now that it has all of them.
    mutating func answered() -> Bool {
        guard case .asked = phase else { return false }
        phase = .resting
        return true
    }
}
