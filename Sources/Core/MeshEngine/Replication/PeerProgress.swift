// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication
internal import MeshTrust

/// Tracks how far behind each peer is that was ever linked, and when it was last proven in sync.
struct PeerProgress {
    private var exchanges: [NodeID: Exchange] = [:]
    private var totals: ScopeTotals = ScopeTotals()

    var all: [NodeID: Exchange] { exchanges.mapValues { $0.counted(by: totals) } }

    subscript(node: NodeID) -> Exchange? { exchanges[node]?.counted(by: totals) }

    func lastInSync(_ node: NodeID) -> Instant? { exchanges[node]?.inStep }

    mutating func linkUp(_ peer: LinkMachine.Peer) {
        exchanges[peer.certificate.node, default: Exchange(peer)].version = peer.version
        exchanges[peer.certificate.node]?.began(at: totals)
    }

    mutating func linkDown(_ node: NodeID, unconfirmed: UInt64, now: Instant) {
        exchanges[node]?.ended(at: totals, unconfirmed: unconfirmed, now: now)
    }

    mutating func beginRound(with node: NodeID) { exchanges[node]?.beginRound() }

    /// Counts records that are new here, and that every unlinked peer therefore lacks.
    mutating func count(_ message: CommitsMessage, _ out: inout Output) {
        if !totals.add(message.userRecordCount, to: message.scope) { out.count(.scopesOverLimit) }
    }

    mutating func missed(_ message: CommitsMessage, by node: NodeID) {
        exchanges[node]?.missed(message.userRecordCount)
    }

    mutating func sent(_ message: CommitsMessage, to node: NodeID) {
        exchanges[node]?.sent(message.userRecordCount)
    }

    mutating func compared(
        _ node: NodeID, _ outcome: SyncSession.Outcome, as role: SyncSession.Role
    ) {
        exchanges[node]?.compared(outcome, as: role)
    }

    mutating func endRound(with node: NodeID) { exchanges[node]?.isPartial = false }

    mutating func provenInSync(_ node: NodeID, now: Instant) { exchanges[node]?.agreed(now: now) }

    mutating func regroup(by fleet: FleetState) {
        for (node, exchange) in exchanges {
            exchanges[node]?.certificate = fleet.current(exchange.certificate)
        }
    }
}
