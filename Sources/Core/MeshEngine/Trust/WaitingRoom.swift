// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshTrust

/// A box whose certificate waits for an operator's word.
package struct WaitingBox: Sendable {
    /// Its certificate: verified, and not approved.
    package let certificate: Certificate
    /// Where it called from.
    package internal(set) var remote: String
    /// When it called first.
    package let since: Instant
    /// When it called last.
    package internal(set) var lastHeard: Instant
}

/// The boxes that called here and wait for an operator's word: the article `TrustDocuments`.
///
/// Whoever copied a ticket can make as many identities as he likes, so few of one ticket are shown.
struct WaitingRoom {
    /// Most that are shown.
    static let max = 64
    /// Most of one ticket.
    static let perTicketMax = 4
    /// One that has not called for so long is not shown any more.
    static let patience = Duration.seconds(600)

    enum Entrance {
        case isNew, isKnown, isFull
    }

    private(set) var boxes: [NodeID: WaitingBox] = [:]

    /// A box has called.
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

    /// A box waits no longer.
    mutating func leave(_ node: NodeID) { boxes[node] = nil }

    /// Who called within the patience, the first to call first.
    func waiting(_ now: Instant) -> [WaitingBox] {
        boxes.values.filter { now.since($0.lastHeard) < Self.patience }
            .sorted { ($0.since, $0.certificate.node) < ($1.since, $1.certificate.node) }
    }
}
