// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshEngine
package import MeshMembership
package import MeshRules
package import MeshStore
internal import MeshTrust

extension ExpiryTurns {
    /// Decides when this server may delete expired keys, from which other servers are alive and how
    /// recently it was in sync with them.
    package init(
        of store: StoreReader, members: [NodeID: Member], syncStates: [NodeID: PeerSyncState],
        uptime: Duration,
        now: Instant
    ) {
        let ownNode: NodeID = store.identity.certificate.node
        var peers: [String: [Peer]] = [:]
        for (node, member) in members
        where node != ownNode && !member.isFormer {
            let age: Duration? = syncStates[node]?.lastInSync.map { now.since($0) }
            peers[member.site, default: []].append(
                Peer(node, isAlive: member.state == .alive, syncAge: age))
        }
        self.init(of: ownNode, at: store.site, uptime: uptime, peers: peers)
    }
}
