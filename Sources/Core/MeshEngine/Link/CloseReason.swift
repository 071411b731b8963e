// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication

/// Why a link was closed. `description` explains the cases that have no comment.
package enum CloseReason: Hashable, Sendable {
    case selfRevoked
    case peerRevoked
    case ticketUsed
    /// An operator has yet to approve one of the two ends.
    case notApproved
    case timedOut
    /// A peer of this site leaves a ping unanswered, although the connection is still open here.
    case halfOpen
    case goodbye
    case peerUnreachable
    case duplicateLink
    case tooManyLinks
    case otherGateway
    case otherShard
    case notInOverlay
    case misdirected
    case malformed(Part, WireError)
    case overCredit
    case unsolicitedSync
    case syncBeforeSummary
    case tooManySyncMessages
    case sync(SyncViolation)
    case repeatedForgery(Forgery)
    /// The transport has lost the connection. The text is for the log.
    case transport(String)

    /// Whether to discard the data that is queued for the peer. The kernel would otherwise send it
    /// when the network recovers, although nobody reads it and the next link sends it again.
    package var isPeerUnreachable: Bool {
        switch self {
        case .timedOut, .halfOpen, .peerUnreachable: true
        default: false
        }
    }

    /// Whether the link ended without either end having chosen to close it.
    var isLoss: Bool {
        if case .transport = self { true } else { isPeerUnreachable }
    }

    /// What could not be decoded.
    package enum Part: String, Sendable {
        case message = "a message"
        case records
        case rumours
        case turn = "a sync message"
    }

    /// The kind of document whose signature is invalid. `holdings` are replica acknowledgements.
    package enum Forgery: String, Sendable {
        case records, certificates, revocations, holdings, reports
    }
}

extension CloseReason: CustomStringConvertible {
    package var description: String {
        switch self {
        case .selfRevoked: "this server was revoked"
        case .peerRevoked: "the peer was revoked"
        case .ticketUsed: "another server already joined with the peer's ticket"
        case .notApproved: "the peer is waiting for approval"
        case .timedOut: "the peer timed out"
        case .halfOpen: "the peer no longer has this link open"
        case .goodbye: "the peer closed the link"
        case .peerUnreachable: "the peer is unreachable"
        case .duplicateLink: "duplicate link to the same peer"
        case .tooManyLinks: "too many links"
        case .otherGateway: "another server is this site's gateway"
        case .otherShard: "another partition serves the site"
        case .misdirected: "a carried link must lead from a site to the centre"
        case .notInOverlay: "the peer is no longer a gossip neighbour"
        case .malformed(let part, let error): "\(part.rawValue) cannot be decoded: \(error)"
        case .overCredit: "the peer exceeded its flow-control credit"
        case .unsolicitedSync: "the peer sent an unsolicited sync message"
        case .syncBeforeSummary: "a sync message arrived before its summary"
        case .tooManySyncMessages: "too many concurrent sync messages"
        case .sync(let refusal): "the peer violated the sync protocol: \(refusal)"
        case .transport(let text): text
        case .repeatedForgery(let forgery):
            "the peer keeps sending \(forgery.rawValue) that fail verification"
        }
    }
}
