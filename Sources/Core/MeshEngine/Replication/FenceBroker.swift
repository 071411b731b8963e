// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshLink
internal import MeshMembership
package import MeshReplication
internal import MeshTrust

/// One attempt to store a fence at every neighbour. A fence names a client's request that must
/// never be applied, so that a refusal is final even if the client has also tried another server.
package struct FenceRound: Sendable {
    let number: UInt64
    let fence: RequestFence
    let deadline: Instant

    package init(number: UInt64, fence: RequestFence, deadline: Instant) {
        (self.number, self.fence, self.deadline) = (number, fence, deadline)
    }
}

/// Asks the neighbours to fence a request, and passes their own fences to the store.
struct FenceBroker {
    /// This limits both this server's open rounds and its neighbours' fences in the store's queue.
    private static let openMax: Int = 256

    private var rounds: [UInt64: (awaited: Set<LinkID>, deadline: Instant)] = [:]
    private var storingCount: Int = 0

    /// The other servers that can have received an attempt of a request, reachable or not.
    static func neighbours(of own: Certificate, in membership: Membership, centres: ShardTopology)
        -> [NodeID]
    {
        let candidates: Set<NodeID> = membership.nodes(ofSite: own.ticket.site)
            .union(centres.centralServers.keys)
        return candidates.compactMap(membership.member).filter { member in
            guard member.node != own.node, !member.isFormer else { return false }
            return member.site == own.ticket.site
                || centres.centralServers[member.node]?.ticket.sharesClients(with: own.ticket)
                    == true
        }.map(\.node)
    }

    /// Sends the fence only if all neighbours are linked. A round that cannot succeed fences
    /// nobody, so that the request can still be applied.
    mutating func begin(
        _ round: FenceRound, among neighbours: [NodeID], links: LinkTable, _ out: inout Output
    ) {
        let ids: [LinkID] = neighbours.compactMap { links.link(to: $0)?.id }
        guard !ids.isEmpty, ids.count == neighbours.count, rounds.count < Self.openMax else {
            return out.emit(.fenceRoundEnded(round.number, isComplete: neighbours.isEmpty))
        }
        rounds[round.number] = (Set(ids), round.deadline)
        for id in ids.sorted() { out.send(.fence(round.number, round.fence.encoded), to: id) }
    }

    mutating func receive(_ message: LinkMessage, on link: Link, _ out: inout Output)
        throws(PeerFault)
    {
        switch message {
        case .fence(let number, let bytes):
            let fence = try PeerFault.decode(bytes, with: RequestFence.init(decoding:))
            guard link.sharesClients, storingCount < Self.openMax else {
                return out.send(.fenced(number, false), to: link.id)
            }
            storingCount += 1
            out.emit(.storeFence(link.id, number, fence))
        case .fenced(let number, let isStored):
            guard rounds[number]?.awaited.remove(link.id) != nil else { return }
            if !isStored || rounds[number]?.awaited.isEmpty == true {
                end(number, isComplete: isStored, &out)
            }
        default: break
        }
    }

    /// - Parameter link: nil if it has closed since the neighbour asked.
    mutating func respond(to number: UInt64, isStored: Bool, on link: Link?, _ out: inout Output) {
        storingCount -= 1
        if let link { out.send(.fenced(number, isStored), to: link.id) }
    }

    mutating func tick(now: Instant, _ out: inout Output) {
        if rounds.isEmpty { return }
        for number in rounds.filter({ $0.value.deadline <= now }).keys.sorted() {
            end(number, isComplete: false, &out)
        }
    }

    private mutating func end(_ number: UInt64, isComplete: Bool, _ out: inout Output) {
        rounds[number] = nil
        out.emit(.fenceRoundEnded(number, isComplete: isComplete))
    }
}
