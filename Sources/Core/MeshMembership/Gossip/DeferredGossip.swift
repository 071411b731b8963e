// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Holds signed gossip until the certificates of the nodes that it names arrive.
///
/// A presence is a node's statement of its own liveness, and a vouch is one about another node.
struct DeferredGossip: Sendable {
    struct DeferredPresence: Sendable {
        let presence: Presence
        let address: Address?
        let sender: NodeID
    }

    struct DeferredVouch: Sendable {
        let vouch: Vouch
        let sender: NodeID
    }

    /// Each sender's copy is kept, in order of arrival, because each may be separate evidence that
    /// the node is reachable; see `RemoteLiveness`.
    private var presences: [NodeID: [DeferredPresence]] = [:]
    private var presenceCount: Int = 0
    private var vouches: [DeferredVouch] = []
    private let presencesMax: Int
    private let vouchesMax: Int

    init(_ tuning: MembershipTuning) {
        presencesMax = tuning.rumoursWaiting
        vouchesMax = tuning.vouchesWaiting
    }

    /// Adds a presence, replacing the same sender's previous one for that node.
    ///
    /// - Returns: false if there is no capacity.
    mutating func add(_ presence: Presence, at address: Address?, from sender: NodeID) -> Bool {
        let entry = DeferredPresence(presence: presence, address: address, sender: sender)
        if let index = presences[presence.node]?.firstIndex(where: { $0.sender == sender }) {
            presences[presence.node]?[index] = entry
            return true
        }
        guard presenceCount < presencesMax else { return false }
        presences[presence.node, default: []].append(entry)
        presenceCount += 1
        return true
    }

    /// Drops the presence that `sender` supplied, because it now reports the node as away.
    mutating func retract(_ subject: ShortID, from sender: NodeID) {
        for node in presences.keys where node.short == subject {
            let rest: [DeferredPresence] = presences[node]?.filter { $0.sender != sender } ?? []
            presenceCount -= (presences[node]?.count ?? 0) - rest.count
            presences[node] = rest.isEmpty ? nil : rest
        }
    }

    /// Keeps the newest vouch for each pair of signer and subject.
    ///
    /// - Returns: false if the oldest entry was evicted.
    mutating func add(_ vouch: Vouch, from sender: NodeID) -> Bool {
        let index: Int? = vouches.firstIndex {
            $0.vouch.node == vouch.node && $0.vouch.subject == vouch.subject
        }
        if let index {
            guard vouches[index].vouch.version < vouch.version else { return true }
            vouches.remove(at: index)
        }
        let isFull: Bool = vouches.count >= vouchesMax
        if isFull { vouches.removeFirst() }
        vouches.append(DeferredVouch(vouch: vouch, sender: sender))
        return !isFull
    }

    /// Removes and returns everything by or about a node.
    mutating func take(_ node: NodeID) -> (presences: [DeferredPresence], vouches: [DeferredVouch])
    {
        let namesNode = { (entry: DeferredVouch) in
            entry.vouch.node == node || entry.vouch.subject == node
        }
        defer { vouches.removeAll(where: namesNode) }
        let taken: [DeferredPresence] = presences.removeValue(forKey: node) ?? []
        presenceCount -= taken.count
        return (taken, vouches.filter(namesNode))
    }
}
