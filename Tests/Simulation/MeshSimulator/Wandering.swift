// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshOracle
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// An app that follows the feed of one server of its site after the other, and carries with it
/// where the last one left it.
struct Wanderer {
    var name = ""
    private(set) var place: Bookmark?
    private(set) var epoch: [UInt8] = []
    private(set) var start = FollowerStart(at: .beginning)
    var position = FeedPosition.beginning
    /// With whom it is, the number of that one's process, and the epoch of its feed.
    private(set) var host: (node: Int, life: Int, epoch: [UInt8])?

    /// Whether it listens to the process that a node runs now, whose feed goes on.
    func isWith(_ node: SimulatedNode) -> Bool {
        host.map {
            $0.node == node.index && $0.life == node.life && $0.epoch == node.store?.epoch
        } ?? false
    }

    /// Connects with a server.
    ///
    /// - Returns: whether it goes on from where it was; if not it has to list anew.
    mutating func connect(
        _ node: SimulatedNode, _ store: Store, scopes: (Scope) -> Bool
    ) throws -> Bool {
        host = (node.index, node.life, store.epoch)
        let resumed = try place.flatMap { try store.resume($0, of: epoch, scopes) }
        start = resumed ?? FollowerStart(at: store.lastPosition)
        position = start.position
        return resumed != nil
    }

    /// From now on only the server that it comes from can take it.
    mutating func forgetLogs() {
        place = place.map { Bookmark(position: $0.position, checkpoint: nil) }
    }

    mutating func note(_ place: Bookmark, of epoch: [UInt8]) {
        (self.place, self.epoch) = (place, epoch)
    }
}

extension Apps {
    /// Has the wanderer of a node's site hear what the node tells.
    ///
    /// - Parameter moves: whether it comes here if it was elsewhere.
    /// - Returns: whether it came from another server and went on without listing anew.
    mutating func wander(
        to node: SimulatedNode, _ store: Store, moves: Bool
    ) throws -> Bool {
        var wanderer = wanderers[node.site] ?? Wanderer()
        wanderer.name = "wanderer of \(node.site)"
        defer { wanderers[node.site] = wanderer }
        // A box that has moved holds more than its neighbours.
        let scopes: (Scope) -> Bool = { scope in
            !scope.isOfMesh && node.identity.certificate.allows(.read, scope)
        }
        let (before, damage) = (wanderer.host?.node, store.damageMet)
        var hasGoneOn = false
        if !wanderer.isWith(node) {
            guard moves || before == nil else { return false }
            if hasRotten { wanderer.forgetLogs() }
            hasGoneOn = try wanderer.connect(node, store, scopes: scopes)
            if !hasGoneOn {
                let all = try everything(store).filter { node.reads($0.key.scope) }
                oracle.restart(wanderer.name, all)
            }
        }
        var place: Bookmark?
        while place == nil {
            let (changes, reached) = try store.changes(
                after: wanderer.position, limit: 500, showsState: scopes)
            for change in changes where scopes(change.scope) && !wanderer.start.covers(change) {
                if wanderer.start.tellsLater(change) { continue }
                for (cell, values) in shown(change.state, of: change.key, in: change.scope) {
                    oracle.tell(wanderer.name, cell, shows: values)
                }
            }
            let isAtEnd = reached == wanderer.position
            wanderer.position = reached
            if isAtEnd {
                place = try store.bookmark(at: reached, of: "apps", since: damage, scopes)
            }
        }
        if let place { wanderer.note(place, of: store.epoch) }
        return hasGoneOn && before != node.index
    }

    /// Judges whether what each wanderer was told last is what its server shows.
    mutating func judgeWanderers(_ nodes: [SimulatedNode]) throws -> String? {
        for site in wanderers.keys.sorted() {
            let neighbours = nodes.filter { $0.site == site && $0.store != nil }
            let host = neighbours.first { wanderers[site]?.isWith($0) ?? false }
            guard let node = host ?? neighbours.first, let store = node.store else { continue }
            _ = try wander(to: node, store, moves: true)
            let all = try everything(store).filter { node.reads($0.key.scope) }
            if let fault = oracle.judge(follower: "wanderer of \(site)", all) {
                return "\(node.name): \(fault)"
            }
        }
        return nil
    }
}
