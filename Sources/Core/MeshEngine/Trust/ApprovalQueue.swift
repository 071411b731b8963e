// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshTrust

/// A server that waits for an operator's approval.
package struct WaitingBox: Sendable {
    /// The certificate is verified, but not approved.
    package let certificate: Certificate
    /// The address from which it last connected.
    package internal(set) var remote: String
    /// When it first connected.
    package let since: Instant
    /// When it last connected.
    package internal(set) var lastHeard: Instant
}

/// The servers that have connected here and wait for approval. See `TrustDocuments`.
///
/// A copied ticket yields any number of identities, so only a few of each ticket are listed.
struct WaitingRoom {
    static let max = 64
    static let perTicketMax = 4
    /// A server that has not connected for this long is no longer listed.
    static let patience = Duration.seconds(600)

    enum Entrance {
        case isNew, isKnown, isFull
    }

    private(set) var boxes: [NodeID: WaitingBox] = [:]

    mutating func enter(_ card: Certificate, _ remote: String, now: Instant) -> Entrance {
        if boxes[card.node] != nil {
            boxes[card.node]?.lastHeard = now
            boxes[card.node]?.remote = remote
            return .isKnown
        }
        boxes = boxes.filter { now.since($0.value.lastHeard) < Self.patience }
        let same = boxes.values.filter { $0.certificate.ticket.serial == card.ticket.serial }
        guard boxes.count < Self.max, same.count < Self.perTicketMax else { return .isFull }
        boxes[card.node] = WaitingBox(
            certificate: card, remote: remote, since: now, lastHeard: now)
        return .isNew
    }

    mutating func leave(_ node: NodeID) { boxes[node] = nil }

    /// The servers in the order of their first connection.
    func waiting(_ now: Instant) -> [WaitingBox] {
        boxes.values.filter { now.since($0.lastHeard) < Self.patience }
            .sorted { ($0.since, $0.certificate.node) < ($1.since, $1.certificate.node) }
    }
}
