// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication

/// Why a server cannot tell a client that its request has definitely failed. A client may send
/// attempts of one request to several servers, and another attempt could still succeed.
///
/// A server's *rights* are the amount that it may subtract from a counter with a floor of zero.
package enum UnknownOutcome: Hashable, Sendable {
    /// The counter is high enough, so the server with the rights to it could apply another attempt.
    case rightsElsewhere(FloorShortage)
    /// Another server has applied the request, and only some of its records have arrived.
    case partlyReplicated
    /// This server may lack records of the counter's scope.
    case catchingUp
    /// This server is new or restored, and its peers have yet to confirm its counters.
    case rightsUnconfirmed
    case attemptWaiting
    /// Not every server with the same clients has promised never to apply an earlier attempt.
    case notFenced
}

extension UnknownOutcome: CustomStringConvertible {
    package var description: String {
        let cause: String =
            switch self {
            case .rightsElsewhere(let shortage):
                "\(shortage); if the server with the rights stays switched off, find it with 'meshctl rights status' and run at its site: meshctl rights release NAME"
            case .partlyReplicated:
                "another server has applied this request, and only part of it has arrived here"
            case .catchingUp: "this server is catching up, and may not know the counter's value"
            case .rightsUnconfirmed:
                "this server is catching up, and sells with a floor only once its peers have confirmed its counters; use 'meshctl rights release' for a dead neighbour, or else run here: meshctl rights resume"
            case .attemptWaiting: "another attempt of this request is waiting at this server"
            case .notFenced:
                "this server would refuse the request, but not every server of the site has ruled out an earlier attempt (run: meshctl peers)"
            }
        return cause + "; retry with the same idempotency key"
    }
}

extension FloorShortage {
    /// Whether the counter itself is too low, and not just this server's rights.
    package var isValueTooLow: Bool {
        // Bounded: each term is below 2^53, so the sum fits in 64 bits.
        value < ownRights + missingRights.amount
    }
}
