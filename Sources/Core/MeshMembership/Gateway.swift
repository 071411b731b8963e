// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

extension Membership {
    /// The node of this site that carries its links to other sites: this one, or a neighbour.
    ///
    /// A server that is broken or bypassed ranks last. Then come the highest priority, an existing
    /// uplink, so that a working gateway keeps its role, and a hash of site and node (rendezvous
    /// hashing, Thaler and Ravishankar, 1998). Two gateways at once cost bytes and nothing else.
    package var gateway: NodeID { knownGateway ?? chosenGateway }

    /// Remembers the choice until something changes that it depends on.
    mutating func chooseGateway() { if knownGateway == nil { knownGateway = chosenGateway } }

    private var chosenGateway: NodeID {
        let neighbours = table.values.filter { isNear($0) && $0.state == .alive }
            .compactMap(\.presence).filter { $0.status == .alive }
        let best = (neighbours + [presence]).min { rank($0) < rank($1) }
        return best?.node ?? own
    }

    /// Whether the gateway is a neighbour that claims an uplink and is not bypassed.
    package var isRelieved: Bool {
        let gateway: NodeID = gateway
        return claimsUplink(gateway) && !bypassed.contains(gateway)
    }

    /// Whether this server would be the gateway if it had an uplink.
    package var hasPriorityOverGateway: Bool {
        table[gateway]?.presence.map { $0.priority < presence.priority } ?? false
    }

    /// Whether a neighbour is there and says that it has a link to the centre.
    package func claimsUplink(_ node: NodeID) -> Bool {
        guard let member = table[node], member.state == .alive || member.state == .suspect else {
            return false
        }
        return member.presence?.wan == .linked
    }

    /// Whether a neighbour says that the central servers it is linked to leave a ping unanswered.
    package func isCentreSilent(at node: NodeID) -> Bool {
        let words: [Vouch.Word] = table.values.filter(\.isCentral)
            .compactMap { $0.vouches[node] }.filter(holds).map(\.word)
        return words.contains(.silent) && !words.contains(.there)
    }

    /// Ranks these neighbours last in this server's election, whatever they claim.
    package mutating func bypass(_ neighbours: Set<NodeID>) {
        guard neighbours != bypassed else { return }
        bypassed = neighbours
        knownGateway = nil
    }

    private func rank(_ presence: Presence) -> (Int, Int, Int, Digest) {
        let name = Array(identity.site.utf8) + [0] + presence.node.array
        return (
            presence.wan == .broken || bypassed.contains(presence.node) ? 1 : 0,
            -Int(presence.priority), presence.wan == .linked ? 0 : 1, Blake2b.hash(name)
        )
    }
}
