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

/// What a server with a valid key can sign, or say, that is not so.
///
/// Each is made here from the formats alone, and sent over links as the server's own engine would.
package enum Lie: String, CaseIterable, Sendable {
    /// A value that has seen a place of an honest server which nobody has written yet.
    case future
    /// A value that has seen a life which never was.
    case invention
    /// A life that inherits more of the server's own than there is.
    case inheritance
    /// A log that begins near the end of all numbers.
    case jump
    /// Two histories of one life, one for each half of the peers.
    case fork
    /// Two seals under one name, which disagree about lives that it has written in.
    case seal
    /// Values of one key that name each other, told to each peer in another order.
    case circle
    /// A value in a place that a revoked server had written before, signed with its stolen key.
    case backdated
    /// One key, written in more lives than a key may have values.
    case crowd
    /// A value under a definition of its namespace that nobody has signed.
    case policy
    /// A value where only the centre may write.
    case grant
    /// A record that does not match what is signed.
    case forgery
    /// A log of an honest server that goes further than it does.
    case frontier
    /// Bytes that are no message.
    case noise
}

/// The keys whose values name places that nobody wrote. Servers take such a value only where the
/// node of that place has lied too, with two seals of one name.
struct Inventions {
    private var keys: [NodeID: [UInt64]] = [:]
    private var sealers: Set<NodeID> = []

    var admitted: [UInt64] { sealers.flatMap { keys[$0] ?? [] } }

    mutating func note(_ lie: Lie, of key: UInt64, by liar: NodeID, about other: NodeID) {
        switch lie {
        case .future, .invention: keys[other, default: []].append(key)
        case .inheritance: keys[liar, default: []].append(key)
        case .seal: sealers.insert(liar)
        default: break
        }
    }
}

extension Simulation {
    func tell(_ lie: Lie, from node: SimulatedNode) {
        guard node.isUp, let store = node.store else { return }
        guard let writer = Liar(node, store, life: Life(drawn: random.next())) else { return }
        mark(.lied)
        if !links(of: node).isEmpty { report.lies.insert(lie) }
        // One that is never revoked: what names a revoked node's places is not waited for.
        let honest = nodes[0]
        let author = honest.store?.author ?? Author(node: honest.id, life: Life(1))
        let key = random.next() % 6
        switch lie {
        case .future:
            let far = Dot(author: author, sequence: 1 << 20)
            spread(writer.notes(key, seen: [far]), from: node)
        case .invention:
            let nobody = Author(node: honest.id, life: Life(random.next()))
            spread(writer.notes(key, seen: [Dot(author: nobody, sequence: 1)]), from: node)
        case .inheritance:
            let own = Inheritance(life: store.author.life, through: 1 << 20)
            spread(writer.notes(key, inherits: [own]), from: node)
        case .jump: spread(writer.notes(key, first: 1 << 62), from: node)
        case .fork: fork(node, writer)
        case .seal: sealTwice(node, store, key: key)
        case .backdated: backdate(node, store, key: key)
        case .circle: circle(node, store, key: key)
        case .crowd: crowd(node, store, key: key)
        case .policy: spread(writer.notes(key, policy: Blake2b.hash([9])), from: node)
        case .grant:
            guard !node.identity.certificate.ticket.isCentral else { return }
            spread(writer.prices(key), from: node)
        case .forgery: spread(writer.forgery(key), from: node)
        case .frontier:
            let log = LogName(scope: Apps.notes, author: author)
            for id in links(of: node) { send(node, id, message: .have(log, through: 1 << 30)) }
        case .noise: makeNoise(node)
        }
        inventions.note(lie, of: key, by: node.id, about: honest.id)
        for key in inventions.admitted { apps.oracle.spoil(Apps.cell(Apps.notes, Liar.key(key))) }
    }

    private func links(of node: SimulatedNode) -> [LinkID] {
        node.ends.keys.sorted().filter { node.ends[$0]?.isEstablished == true }
            .map { LinkID($0) }
    }

    private func spread(_ message: CommitsMessage?, from node: SimulatedNode) {
        guard let message else { return }
        for id in links(of: node) { send(node, id, message: .commits(message.encoded)) }
    }

    /// Both histories are well signed: it is the business of all others to keep the same one.
    private func fork(_ node: SimulatedNode, _ writer: Liar) {
        let keys = (random.next() % 6, random.next() % 6)
        for key in [keys.0, keys.1] {
            apps.oracle.spoil(Apps.cell(Apps.notes, Liar.key(key)))
        }
        let (one, other) = (writer.notes(keys.0), writer.notes(keys.1))
        for (place, id) in links(of: node).enumerated() {
            guard let message = place.isMultiple(of: 2) ? one : other else { continue }
            send(node, id, message: .commits(message.encoded))
        }
    }

    /// Three lives write one key. One seal lists them backwards, the other leaves the last out.
    private func sealTwice(_ node: SimulatedNode, _ store: Store, key: UInt64) {
        apps.oracle.spoil(Apps.cell(Apps.notes, Liar.key(key)))
        var lineage: [Inheritance] = []
        for _ in 0..<3 {
            let life = Life(drawn: random.next())
            spread(Liar(node, store, life: life)?.notes(key, inherits: lineage), from: node)
            lineage.append(Inheritance(life: life, through: 1))
        }
        guard let sealer = Liar(node, store, life: Life(sealing: random.next())) else { return }
        let seals = [sealer.seal(lineage.reversed()), sealer.seal(Array(lineage.prefix(2)))]
        for (place, id) in links(of: node).enumerated() {
            if let message = seals[place % 2] { send(node, id, message: .commits(message.encoded)) }
        }
    }

    /// Told where everybody has heard of the revocation: to others a thief is a member still.
    private func backdate(_ accomplice: SimulatedNode, _ store: Store, key: UInt64) {
        for revocation in signedRevocations {
            guard
                let cut = revocation.cuts.first(where: { $0.scope == Apps.notes && !$0.life.isSeal }
                ),
                let victim = nodes.first(where: { $0.id == revocation.node }),
                !cut.lists.isEmpty,
                nodes.allSatisfy({ $0.id == victim.id || !$0.isUp || Self.knows(cut, $0) }),
                let writer = Liar(victim, store, life: cut.life)
            else { continue }
            let seen = (try? store.get(Liar.key(key), in: Apps.notes))?.versions.map(\.dot) ?? []
            let place = 1 + random.next() % cut.through
            spread(writer.notes(key, seen: seen.sorted(), first: place)?.asFill, from: accomplice)
            mark(.backdated)
        }
    }

    private static func knows(_ cut: Revocation.Cut, _ node: SimulatedNode) -> Bool {
        cut.lists.allSatisfy { name in
            let list = try? node.store?.get(
                Inventory.key(of: name), in: Inventory.scope(of: cut.scope))
            return list != nil
        }
    }

    /// Places have numbers, so what is signed first can name what is signed later.
    private func circle(_ node: SimulatedNode, _ store: Store, key: UInt64) {
        apps.oracle.spoil(Apps.cell(Apps.notes, Liar.key(key)))
        let writers = (0..<2 + Int(random.next() % 2)).compactMap { _ in
            Liar(node, store, life: Life(drawn: random.next()))
        }
        let next = writers.dropFirst() + writers.prefix(1)
        let values = zip(writers, next).compactMap { writer, next in
            writer.notes(key, seen: [Dot(author: next.author, sequence: 1)])
        }
        for (place, id) in links(of: node).enumerated() {
            // Each waits for the place that it names, which the next one shows.
            for turn in 0..<2 * values.count {
                send(node, id, message: .commits(values[(place + turn) % values.count].encoded))
            }
        }
    }

    /// Each life is well signed, and none has seen another.
    private func crowd(_ node: SimulatedNode, _ store: Store, key: UInt64) {
        apps.oracle.spoil(Apps.cell(Apps.notes, Liar.key(key)))
        for _ in 0..<230 {
            spread(Liar(node, store, life: Life(drawn: random.next()))?.notes(key), from: node)
        }
    }

    private func makeNoise(_ node: SimulatedNode) {
        for id in links(of: node) {
            let bytes = (0..<40).map { _ in UInt8(truncatingIfNeeded: random.next()) }
            let message: LinkMessage =
                switch random.next() % 6 {
                case 0: .syncTurn(bytes)
                case 1: .syncAnswer(bytes)
                case 2: .commits(bytes)
                case 3: .rumours(bytes)
                case 4: .credit(UInt32(truncatingIfNeeded: random.next()))
                default: .syncEnd
                }
            send(node, id, message: message)
        }
    }
}

extension CommitsMessage {
    /// The same commits as single places, which may be before the end of the log.
    fileprivate var asFill: CommitsMessage {
        CommitsMessage(scope: scope, author: author, after: 0, through: 0, commits: commits)
    }
}

/// Signs with a server's key in a life that its store knows nothing of.
private struct Liar {
    private let node: SimulatedNode
    let author: Author
    private let policies: [String: PolicyID]
    private var mesh: MeshID { node.identity.root.meshID }

    init?(_ node: SimulatedNode, _ store: Store, life: Life) {
        self.node = node
        author = Author(node: node.id, life: life)
        let mesh = node.identity.root.meshID
        policies = Apps.namespaces.reduce(into: [:]) { all, entry in
            all[entry.key] = entry.value.id(for: entry.key, in: mesh)
        }
    }

    static func key(_ number: UInt64) -> RecordKey {
        guard let key = try? RecordKey("k/\(number)") else {
            preconditionFailure("'k/\(number)' is a key")
        }
        return key
    }

    private func record(_ key: UInt64, _ seen: [Dot]) -> Record {
        Record(
            kind: .put, stamp: HybridTime(1 << 62), key: Self.key(key), context: Context(seen),
            contentType: "", body: Array("lie".utf8))
    }

    private func message(
        _ scope: Scope, _ record: Record, first: UInt64, policy: PolicyID,
        inherits: [Inheritance] = []
    ) -> CommitsMessage {
        let bytes = record.encoded
        let commit = Commit(
            signing: [bytes], ids: [Record.id(of: bytes, in: mesh)], scope: scope, author: author,
            first: first, previous: first == 1 ? .zero : Blake2b.hash([1]), policy: policy,
            inherits: inherits, key: node.identity.nodeKey, mesh: mesh)
        return CommitsMessage(
            scope: scope, author: author, after: first - 1, through: first, commits: [commit])
    }

    func notes(
        _ key: UInt64, seen: [Dot] = [], first: UInt64 = 1, inherits: [Inheritance] = [],
        policy: Digest? = nil
    ) -> CommitsMessage? {
        guard let known = policies["notes"] else { return nil }
        return message(
            Apps.notes, record(key, seen), first: first,
            policy: policy.map { PolicyID($0) } ?? known, inherits: inherits)
    }

    func seal(_ lineage: [Inheritance]) -> CommitsMessage? {
        guard let policy = policies["notes"] else { return nil }
        let header = CommitHeader(
            scope: Apps.notes, author: author, first: 1, count: 1, previous: .zero, root: .zero,
            policy: policy, inherits: lineage)
        let commit = Commit(
            header: header,
            signature: node.identity.nodeKey.sign(header.encoded, for: .commit, in: mesh),
            proof: CommitProof(noneOf: header), records: [])
        return CommitsMessage(
            scope: Apps.notes, author: author, after: 0, through: 1, commits: [commit])
    }

    func prices(_ key: UInt64) -> CommitsMessage? {
        guard let known = policies["prices"] else { return nil }
        return message(
            Scope(namespace: "prices", audience: .all), record(key, []), first: 1, policy: known)
    }

    /// The header of one record, with another in its place.
    func forgery(_ key: UInt64) -> CommitsMessage? {
        guard let good = notes(key), let commit = good.commits.first else { return nil }
        let forged = Commit(
            header: commit.header, signature: commit.signature, proof: commit.proof,
            records: [record(key &+ 1, []).encoded])
        return CommitsMessage(
            scope: good.scope, author: good.author, after: good.after, through: good.through,
            commits: [forged])
    }
}
