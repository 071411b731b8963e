// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Decides whether it is this server's turn to delete an expired key.
///
/// Servers take turns so that usually only one writes a tombstone. The key's writer goes first,
/// then the other servers of its home site in order of node ID, and finally the centre.
package struct ExpiryTurns: Sendable {
    package struct Peer: Sendable {
        let node: NodeID
        let isAlive: Bool
        /// The time since the peer last had the same records as this server; nil if it never had.
        let syncAge: Duration?

        package init(_ node: NodeID, isAlive: Bool, syncAge: Duration?) {
            (self.node, self.isAlive, self.syncAge) = (node, isAlive, syncAge)
        }
    }

    private static let turnLength: Duration = .seconds(5)
    private static let centralDelay: Duration = .seconds(60)

    private let node: NodeID
    private let site: String
    private let uptime: Duration
    private let peers: [String: [Peer]]

    /// - Parameter peers: The other servers by site, except those that left or were revoked.
    package init(of node: NodeID, at site: String, uptime: Duration, peers: [String: [Peer]]) {
        (self.node, self.site, self.uptime, self.peers) = (node, site, uptime, peers)
    }

    /// - Parameters:
    ///   - homeSite: The scope's site, or the writer's site if sites share the scope.
    ///   - overdue: The time since the key's deadline.
    package func mayExpire(writtenBy writer: NodeID, homeSite: String, overdue: Duration) -> Bool {
        var delay: Duration = .zero
        if homeSite != site, let homeServers = peers[homeSite] {
            // Only central servers handle another site's keys. The home site may have renewed the
            // key, so wait until one of its servers has synchronised after the key's deadline.
            let syncAges: [Duration] = homeServers.compactMap(\.syncAge)
            guard syncAges.contains(where: { $0 < overdue }) else { return false }
            delay = Self.centralDelay
        }
        let neighbours: [Peer] = peers[site] ?? []
        // After a start, the neighbours get a moment to send the renewals that this server missed.
        if !neighbours.isEmpty, uptime < Self.turnLength { return false }
        let serversAhead: Int = neighbours.count {
            $0.isAlive && ($0.node == writer || $0.node < node)
        }
        if writer != node { delay += Self.turnLength * serversAhead }
        return overdue >= delay
    }
}
