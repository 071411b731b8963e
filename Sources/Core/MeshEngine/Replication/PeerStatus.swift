// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshLink
package import MeshTrust

/// One linked peer as operators see it.
package struct PeerStatus: Sendable {
    package let certificate: Certificate
    package let origin: LinkOrigin
    package let since: Instant
    /// The lowest of the last three round trips.
    package let roundTrip: Duration?
    /// How far the peer's clock is ahead of this host's; nil until the peer has sent its time.
    package let clockOffset: Duration?
    /// The results of anti-entropy on this link and earlier ones.
    package let syncState: PeerSyncState
    /// When this server last sent records into the link while it was idle.
    package let resumedAt: Instant?
    package let transferRate: TransferRate
    /// The user records sent to the peer since this server last heard from the peer.
    package let recordsSinceHeard: UInt64
    package let recordsInFlight: UInt64
    /// The result of the last round, which is unknown until that round has finished.
    package let verdict: SyncHistory.Verdict
}

extension PeerStatus {
    init(_ link: Link, liveness: Liveness?, replicator: Replicator) {
        let finding = replicator.recorder.histories[link.node]?.finding ?? .unknown
        self.init(
            certificate: link.certificate, origin: link.origin, since: link.since,
            roundTrip: liveness?.roundTrip, clockOffset: liveness?.clockOffset,
            syncState: replicator.progress[link.node] ?? PeerSyncState(link.peer),
            resumedAt: liveness?.resumedAt, transferRate: replicator.sender.transferRate(link.id),
            recordsSinceHeard: liveness?.recordsSinceHeard ?? 0,
            recordsInFlight: replicator.sender.recordsInFlight(link.id),
            verdict: finding == .inSync || replicator.isIdleAfterRound(link.id) ? finding : .unknown
        )
    }
}
