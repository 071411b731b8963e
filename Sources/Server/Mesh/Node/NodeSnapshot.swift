// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshDiscovery
package import MeshEngine
package import MeshMembership

/// What the engine knew at one moment.
package struct NodeSnapshot: Sendable {
    /// When, on the node's clock.
    package var at = Instant(nanoseconds: 0)
    /// The linked peers.
    package var peers: [PeerStatus] = []
    /// Those of them that leave a ping unanswered.
    package var overdue: Set<NodeID> = []
    /// Every other node of the mesh that is known, linked or not.
    package var members: [NodeID: Member] = [:]
    /// What comparisons showed of every node that was linked since the start.
    package var exchanges: [NodeID: Exchange] = [:]
    /// What servers say of themselves.
    package var reports = ReportBook(now: Instant(nanoseconds: 0))
    /// How far peers agree that their clocks are before this host's; nil where it is well.
    package var clockError: Duration?
    /// This host's clock; nil before its first reading.
    package var clock: ClockReading?
    /// Whether another process runs with this node's key.
    package var hasTwin = false
    /// Every address that was ever to be dialled.
    package var addresses: [DialPlan.Target] = []
    /// The node that keeps this site's links to other sites; nil before the start.
    package var gateway: NodeID?
    /// The node that has this one's name and place by a later ticket; nil for most.
    package var successor: NodeID?
    /// Nodes that joined with one ticket.
    package var doubles: [TicketDouble] = []
    /// Boxes that called here and wait to be approved.
    package var waiting: [WaitingBox] = []
    /// Servers that asked here for the key of their records, which an operator has to allow.
    package var locked: [LockedServer] = []
    /// How many servers said that they keep the key of this one's records, and whether one of the
    /// centre did; nil if those are not sealed.
    package var keepers: (count: Int, isWithCentre: Bool)?
    /// What was counted.
    package var counters: [String: UInt64] = [:]
    /// What discovery sent and heard.
    package var discovery = DiscoveryLog()
    /// Whether the centre is reachable.
    package var centre = CentreReach.unknown
    /// This site's records that the centre has not confirmed; nil if they cannot be known.
    package var unsent: [Scope: PendingRecords]?
    /// Records that other servers report and this one lacks.
    package var missing: [Scope: PendingRecords] = [:]
}

/// The other servers of a site.
package struct Neighbours: Sendable {
    /// Those that are linked with this one.
    package var linked: Set<NodeID> = []
    /// Those that answer it, or others.
    package var alive: Set<NodeID> = []
}
