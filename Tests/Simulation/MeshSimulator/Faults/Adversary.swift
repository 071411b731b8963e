// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshEngine
internal import MeshLink
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Makes a server Byzantine. It sends forged messages on the server's links, bypassing its engine.
final class Adversary {
    /// The kinds of forged message that were sent on at least one link.
    private(set) var liesSent: Set<Lie> = []
    private let scheduler: Scheduler
    private let log: RunLog
    private let fleet: Fleet
    private let network: SimulatedNetwork
    private let history: History
    /// The keys whose values have invented dots in their contexts, by the node that the dots name.
    private var keysWithInventedDots: [NodeID: [RecordKey]] = [:]
    /// The nodes that have signed two conflicting summaries of their earlier writer generations.
    private var equivocators: Set<NodeID> = []

    init(
        scheduler: Scheduler, log: RunLog, fleet: Fleet, network: SimulatedNetwork, history: History
    ) {
        (self.scheduler, self.log, self.fleet) = (scheduler, log, fleet)
        (self.network, self.history) = (network, history)
    }

    func inject(_ lie: Lie, from node: SimulatedNode) {
        guard node.isUp, let store = node.store else { return }
        let forger: Forger = newForger(node)
        log.mark(.lied)
        if !network.establishedLinks(of: node).isEmpty { liesSent.insert(lie) }
        // The victim is never revoked, because servers do not wait for the dots of a revoked node.
        let victim: SimulatedNode = fleet.centre
        let author: Author =
            victim.store?.reader.author ?? Author(node: victim.id, generation: WriterGeneration(1))
        let number: Int = scheduler.draw(below: 6)
        let key: RecordKey = Self.key(number)
        switch lie {
        case .future:
            broadcast(forger.note(key, seen: [Dot(author: author, sequence: 1 << 20)]), from: node)
            keysWithInventedDots[victim.id, default: []].append(key)
        case .invention:
            let invented = Author(node: victim.id, generation: WriterGeneration(scheduler.draw()))
            broadcast(forger.note(key, seen: [Dot(author: invented, sequence: 1)]), from: node)
            keysWithInventedDots[victim.id, default: []].append(key)
        case .inheritance:
            let own = LineageEntry(generation: store.reader.author.generation, through: 1 << 20)
            broadcast(forger.note(key, inherits: [own]), from: node)
            keysWithInventedDots[node.id, default: []].append(key)
        case .jump: broadcast(forger.note(key, first: 1 << 62), from: node)
        case .fork: fork(with: forger, from: node)
        case .seal: summariseTwice(key, from: node)
        case .backdated: backdate(key, from: node)
        case .circle: sendCycle(key, from: node)
        case .crowd:
            exempt(key)
            for _ in 0..<230 { broadcast(newForger(node).note(key), from: node) }
        case .policy: broadcast(forger.note(key, policy: PolicyID(Blake2b.hash([9]))), from: node)
        case .grant:
            guard !node.identity.certificate.ticket.isCentral else { return }
            broadcast(forger.price(key), from: node)
        case .forgery: broadcast(forger.note(key, swappedFor: Self.key(number + 1)), from: node)
        case .frontier:
            let name = LogName(scope: ClientModel.notes, author: author)
            send(from: node) { _ in [.have(name, through: 1 << 30)] }
        case .noise: send(from: node) { _ in [noise()] }
        }
        // Servers accept an invented dot only if the node that it names has equivocated too.
        for key in equivocators.flatMap({ keysWithInventedDots[$0] ?? [] }) { exempt(key) }
    }

    private static func key(_ number: Int) -> RecordKey {
        guard let key = try? RecordKey("k/\(number)") else {
            preconditionFailure("'k/\(number)' is a key")
        }
        return key
    }

    private func newForger(_ node: SimulatedNode) -> Forger {
        Forger(node.identity, generation: WriterGeneration(random: scheduler.draw()))
    }

    /// Honest servers may accept the forged value, so they need only agree about this key.
    private func exempt(_ key: RecordKey) {
        history.oracle.markByzantine(ClientModel.cell(ClientModel.notes, key))
    }

    /// - Parameter messages: Returns what to send on the link with this index.
    private func send(from node: SimulatedNode, _ messages: (Int) -> [LinkMessage]) {
        for (index, link) in network.establishedLinks(of: node).enumerated() {
            for message in messages(index) { network.send(message, on: link, from: node) }
        }
    }

    private func broadcast(_ message: CommitsMessage, from node: SimulatedNode) {
        send(from: node) { _ in [.commits(message.encoded)] }
    }

    /// Both branches are validly signed, and all other servers must keep the same one.
    private func fork(with forger: Forger, from node: SimulatedNode) {
        let keys: [RecordKey] = (0..<2).map { _ in Self.key(scheduler.draw(below: 6)) }
        for key in keys { exempt(key) }
        let branches: [CommitsMessage] = keys.map { forger.note($0) }
        send(from: node) { [.commits(branches[$0 % 2].encoded)] }
    }

    /// Three generations write one key. One summary lists them backwards, and one omits the last.
    private func summariseTwice(_ key: RecordKey, from node: SimulatedNode) {
        exempt(key)
        equivocators.insert(node.id)
        var lineage: [LineageEntry] = []
        for _ in 0..<3 {
            let forger: Forger = newForger(node)
            broadcast(forger.note(key, inherits: lineage), from: node)
            lineage.append(LineageEntry(generation: forger.author.generation, through: 1))
        }
        let forger = Forger(node.identity, generation: WriterGeneration(summary: scheduler.draw()))
        let summaries: [CommitsMessage] = [
            forger.summary(of: lineage.reversed()), forger.summary(of: Array(lineage.prefix(2))),
        ]
        send(from: node) { [.commits(summaries[$0 % 2].encoded)] }
    }

    /// Forges a record with a revoked server's key, at a sequence number before its cutoff.
    ///
    /// It uses only revocations that every running server has, since others still trust the key.
    private func backdate(_ key: RecordKey, from accomplice: SimulatedNode) {
        for revocation in fleet.revocations {
            let cutoff = revocation.cutoffs.first {
                $0.scope == ClientModel.notes && !$0.generation.isSummary
            }
            guard let cutoff, !cutoff.lists.isEmpty,
                let victim = fleet.nodes.first(where: { $0.id == revocation.node }),
                fleet.nodes.allSatisfy({ $0.id == victim.id || !$0.isUp || has(cutoff, at: $0) })
            else { continue }
            let state = accomplice.readStore(reportingTo: log) {
                try $0.reader.get(key, in: ClientModel.notes)
            }
            let seen: [Dot] = state?.versions.map(\.dot) ?? []
            let sequence: UInt64 = 1 + scheduler.draw() % cutoff.through
            let note: CommitsMessage = Forger(victim.identity, generation: cutoff.generation)
                .note(key, seen: seen.sorted(), first: sequence)
            // A message without a range may fill in sequence numbers before the end of a log.
            let fill = CommitsMessage(
                scope: note.scope, author: note.author, after: 0, through: 0, commits: note.commits)
            broadcast(fill, from: accomplice)
            log.mark(.backdated)
        }
    }

    private func has(_ cutoff: Revocation.Cutoff, at node: SimulatedNode) -> Bool {
        cutoff.lists.allSatisfy { name in
            let scope: Scope = Inventory.scope(of: cutoff.scope)
            let list = node.readStore(reportingTo: log) {
                try $0.reader.get(Inventory.key(of: name), in: scope)
            }
            return list != nil
        }
    }

    /// A dot is a number and not a hash, so a record can name one that is signed later.
    private func sendCycle(_ key: RecordKey, from node: SimulatedNode) {
        exempt(key)
        let forgers: [Forger] = (0..<scheduler.draw(in: 2...3)).map { _ in newForger(node) }
        let values: [CommitsMessage] = zip(forgers, forgers.dropFirst() + forgers.prefix(1)).map {
            $0.note(key, seen: [Dot(author: $1.author, sequence: 1)])
        }
        // Each value waits for the dot of the next one, so every value is sent twice.
        send(from: node) { index in
            (0..<2 * values.count).map { .commits(values[(index + $0) % values.count].encoded) }
        }
    }

    private func noise() -> LinkMessage {
        let bytes: [UInt8] = (0..<40).map { _ in UInt8(truncatingIfNeeded: scheduler.draw()) }
        return switch scheduler.draw(below: 6) {
        case 0: .syncTurn(bytes)
        case 1: .syncAnswer(bytes)
        case 2: .commits(bytes)
        case 3: .rumours(bytes)
        case 4: .credit(UInt32(truncatingIfNeeded: scheduler.draw()))
        default: .syncEnd
        }
    }
}
