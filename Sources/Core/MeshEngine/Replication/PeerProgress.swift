// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshReplication
internal import MeshTrust

/// Tracks how many records each current or former peer lacks, and when it was last proven in sync.
struct PeerProgress {
    private var states: [NodeID: PeerSyncState] = [:]
    private var totals: ScopeTotals = ScopeTotals()

    var all: [NodeID: PeerSyncState] { states.mapValues { $0.updatingBacklog(from: totals) } }

    subscript(node: NodeID) -> PeerSyncState? { states[node]?.updatingBacklog(from: totals) }

    func lastInSync(_ node: NodeID) -> Instant? { states[node]?.lastInSync }

    mutating func linkUp(_ peer: LinkMachine.Peer) {
        states[peer.certificate.node, default: PeerSyncState(peer)].version = peer.version
        states[peer.certificate.node]?.linkUp(at: totals)
    }

    mutating func linkDown(_ node: NodeID, unconfirmed: UInt64, now: Instant) {
        states[node]?.linkDown(at: totals, unconfirmed: unconfirmed, now: now)
    }

    mutating func beginRound(with node: NodeID) { states[node]?.beginRound() }

    /// Counts records that are new here, and that every unlinked peer therefore lacks.
    mutating func count(_ message: CommitsMessage, _ out: inout Output) {
        if !totals.add(message.userRecordCount, to: message.scope) { out.count(.scopesOverLimit) }
    }

    mutating func missed(_ message: CommitsMessage, by node: NodeID) {
        states[node]?.addMissing(message.userRecordCount)
    }

    mutating func sent(_ message: CommitsMessage, to node: NodeID) {
        states[node]?.subtractSent(message.userRecordCount)
    }

    mutating func compared(
        _ node: NodeID, _ outcome: SyncSession.Outcome, as role: SyncSession.Role
    ) {
        states[node]?.compared(outcome, as: role)
    }

    mutating func endRound(with node: NodeID) { states[node]?.isPartial = false }

    mutating func provenInSync(_ node: NodeID, now: Instant) {
        states[node]?.provenInSync(now: now)
    }

    mutating func updateGroups(by fleet: FleetState) {
        for (node, state) in states {
            states[node]?.certificate = fleet.withCurrentGroups(state.certificate)
        }
    }
}
