// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshTesting
import Testing

@testable import MeshMembership

private let tuning: MembershipTuning = MembershipTuning()
private let mesh: MeshID = TestMesh.bytes(9, 9)
private let firstVersion: Presence.Version = Presence.Version(incarnation: 1, counter: 1)

private func at(_ milliseconds: Int64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }

private func key(_ number: UInt8) -> SigningKey { SigningKey(seed: Blake2b.hash([number]).bytes) }

private func id(_ number: UInt8) -> NodeID { key(number).publicKey.node }

private func presence(
    _ number: UInt8, incarnation: UInt64 = 1, wan: Presence.WAN = .untried, priority: UInt8 = 0
) -> Presence {
    Presence(
        key: key(number), mesh: mesh, version: .init(incarnation: incarnation, counter: 1),
        status: .alive, wan: wan, priority: priority, port: 7374)
}

/// The table of node 0 in site s1. Nodes 1 and 2 are of s1, 7 is of s2, and 8 and 9 are central.
/// All are alive.
private func makeTable(linked: [UInt8] = []) -> MemberTable {
    var table = MemberTable(own: id(0), site: "s1", isCentral: false)
    for (number, site) in [1: "s1", 2: "s1", 7: "s2", 8: "hq", 9: "hq"] as [UInt8: String] {
        _ = table.insert(Member(id(number), site: site, isCentral: site == "hq", now: at(0)))
        table.setPresence(presence(number))
        table.setState(.alive, of: id(number), now: at(0))
        table.move(id(number), to: "10.0.0.\(number)")
    }
    for number in linked { table.link(id(number), host: nil, now: at(0)) }
    return table
}

/// The suites in this file test each part of the SWIM membership protocol alone. A *presence* is a
/// node's signed statement that it is alive, a *vouch* states that its signer reaches a node of
/// another site, and `away` is SWIM's dead.
@Suite struct `The member table` {
    @Test func `keeps its indexes consistent with a member's state`() {
        var table = makeTable()
        // The overlay holds this node and the alive or suspect members of its site: 0, 1 and 2.
        #expect(table.overlay.count == 3 && table.suspectOrAway.isEmpty)
        table.setState(.suspect, of: id(1), now: at(1))
        #expect(table.overlay.count == 3 && table.suspectOrAway == [id(1)])
        table.setState(.left, of: id(1), now: at(2))
        #expect(table.overlay.count == 2 && table.suspectOrAway.isEmpty)
        #expect(table.summary.neighbours == [id(2)] && table.summary.departed == [id(1)])
    }

    @Test(arguments: [0, 1] as [UInt8])
    func `refuses a node whose short ID is taken`(owner: UInt8) throws {
        var reader = WireReader(Array(id(owner).array.prefix(8)) + [UInt8](repeating: 0, count: 24))
        let node: NodeID = try reader.bytes32()
        var table = makeTable()
        let isInserted = table.insert(Member(node, site: "s1", isCentral: false, now: at(0)))
        #expect(!isInserted && table[node] == nil)
    }

    @Test func `finds the members that concern an edge server without those of other sites`() {
        var table = makeTable()
        #expect(Set(table.nodes(concerning: table[id(7)])) == [id(7), id(8), id(9)])
        #expect(table.nodes(concerning: table[id(8)]).count == 5)
        for node in [id(2), id(9)] {
            table.setState(.revoked, of: node, now: at(1))
            table.remove(node)
        }
        #expect(Set(table.nodes(concerning: table[id(1)])) == [id(1), id(8)])
        #expect(table.summary.departed.isEmpty)
    }

    @Test func `shows a site's member to that site and central nodes only`() {
        let table = makeTable()
        // Node 1 is visible to node 2 of its own site and to the central node 9, but not to node 7.
        let visible = [2, 7, 9].map { peer in
            table[id(peer)].map { table.isVisible(table[id(1)], to: $0) }
        }
        #expect(visible == [true, false, true])
    }
}

@Suite struct `The failure detector` {
    private var table: MemberTable = makeTable()
    private var keys: DatagramKeys = DatagramKeys()
    private var detector = FailureDetector(own: id(0).short, tuning: tuning, seed: 1, now: at(0))
    private var peers: FailureDetector.Peers { FailureDetector.Peers(table: table, keys: keys) }

    init() {
        for number in [1, 2] as [UInt8] {
            detector.add(id(number), now: at(0))
            keys.setSendKey(for: id(number), using: TestMesh.bytes(number, 1))
        }
    }

    /// Describes actions as text. For example, "ping 1" is a ping that is sent to node 1.
    private func describe(_ actions: [FailureDetector.Action]) -> [String] {
        actions.map { action in
            switch action {
            case .send(let message, let node): "\(message.kind) \(node == id(1) ? 1 : 2)"
            case .transition(_, let state): state.rawValue
            case .count(let event): "\(event)"
            case .broadcast: "broadcast"
            case .acknowledged: "acknowledged"
            case .emit: "emit"
            }
        }
    }

    private mutating func advance(to now: Instant) -> [String] {
        detector.pendingSequences.flatMap { describe(detector.advance($0, peers: peers, now: now)) }
    }

    @Test mutating func `suspects a target only after its relays stay silent too`() {
        let started = describe(detector.probe(id(1), .routine, peers: peers, now: at(0)))
        // After 500 ms node 2 is asked to relay a ping, and after 1,000 ms the probe fails.
        let steps = [499, 500, 1000].map { advance(to: at($0)) }
        #expect(started == ["ping 1"])
        #expect(steps == [[], ["ping 1", "pingRequest 2"], ["suspect", "broadcast"]])
    }

    @Test(arguments: [(0, ["suspect", "broadcast"]), (1, [])] as [(Int64, [String])])
    mutating func `ignores a failed probe only if the target was heard after it began`(
        heardAtMs: Int64, expected: [String]
    ) {
        _ = detector.probe(id(1), .routine, peers: peers, now: at(0))
        _ = table.updateLastHeard(with: id(1), now: at(heardAtMs))
        let actions = advance(to: at(1000))
        #expect(actions == expected)
    }

    @Test mutating func `checks an accusation itself if it can, and otherwise accepts it`() {
        let rumour = Rumour.away(id(1).short, firstVersion, by: id(2).short)
        let checked = detector.receive(accusation: rumour, from: id(2), peers: peers, now: at(0))
        // Without a key for node 1, the detector cannot probe that node itself.
        keys.forgetSending(to: id(1))
        detector.clearSuspicion(of: id(1))
        let accepted = detector.receive(accusation: rumour, from: id(2), peers: peers, now: at(0))
        #expect(describe(checked) == ["ping 1", "broadcast"])
        #expect(describe(accepted) == ["suspect", "broadcast"])
    }

    @Test mutating func `drops pending probes after its own process was paused`() {
        _ = detector.probe(id(1), .routine, peers: peers, now: at(0))
        // A gap of more than 3,000 ms between two ticks counts as a pause.
        let wasPaused = detector.compensateForPause(now: at(3001))
        let actions = advance(to: at(3001))
        #expect(wasPaused && actions.isEmpty)
    }
}

@Suite struct `The dissemination of gossip` {
    private let accusation: Rumour = .suspect(id(1).short, firstVersion, by: id(0).short)

    private func recipients(_ rumour: Rumour, except sender: NodeID? = nil) -> Set<NodeID> {
        let effects = Gossip.flood(rumour, except: sender, table: makeTable(linked: [1, 2, 7, 9]))
        return Set(effects.compactMap { if case .gossip(let node, _) = $0 { node } else { nil } })
    }

    @Test func `floods a presence to all permitted peers except its subject and its sender`() {
        #expect(recipients(.presence(presence(1), address: nil)) == [id(2), id(9)])
        #expect(recipients(.presence(presence(1), address: nil), except: id(2)) == [id(9)])
    }

    @Test func `sends an accusation to central nodes only if this node declared a member away`() {
        #expect(recipients(accusation) == [id(1), id(2)])
        #expect(recipients(.away(id(1).short, firstVersion, by: id(2).short)) == [id(1), id(2)])
        #expect(
            recipients(.away(id(1).short, firstVersion, by: id(0).short)) == [id(1), id(2), id(9)])
    }

    @Test func `piggybacks a rumour four times, and sends a suspect only its accusation`() throws {
        var (table, gossip) = (makeTable(), Gossip(tuning))
        table.setState(.suspect, of: id(1), now: at(0))
        let (suspect, alive) = (try #require(table[id(1)]), try #require(table[id(2)]))
        _ = gossip.enqueue(.presence(presence(9), address: nil), table: table)
        let toSuspect = gossip.piggyback(for: suspect, table: table)
        let counts = (0..<5).map { _ in gossip.piggyback(for: alive, table: table).count }
        #expect(toSuspect == [accusation])
        #expect(counts == [1, 1, 1, 1, 0])
    }
}

/// Node 0 has no link with node 9. It judges node 9 by the reports of node 8, with which it is
/// linked, and by the vouches of its neighbour, node 1.
@Suite struct `The liveness of a member of another site` {
    private var table: MemberTable = makeTable(linked: [8])
    private var remote = RemoteLiveness(key: key(0), mesh: mesh, tuning: tuning)

    private mutating func reviewNode9() throws -> RemoteLiveness.Verdict {
        remote.review(try #require(table[id(9)]), incarnation: 1, table: table)
    }

    private mutating func receiveVouch(counter: UInt64) -> RemoteLiveness.Reception {
        remote.receive(vouch(counter), from: id(1), incarnation: 1, table: table)
    }

    private func vouch(_ counter: UInt64) -> Vouch {
        Vouch(
            key: key(1), mesh: mesh, version: .init(incarnation: 1, counter: counter),
            subject: id(9), .reachable)
    }

    @Test mutating func `follows a linked peer's reports, and each change yields a vouch`() throws {
        remote.recordReport(presence(9), from: id(8), table: table)
        var verdicts = [try reviewNode9(), try reviewNode9()]
        remote.setSilent(id(8), true)
        verdicts.append(try reviewNode9())
        _ = remote.removeReporter(id(8))
        verdicts.append(try reviewNode9())
        // The four reviews follow node 8's report, no change, node 8's silence and its removal.
        #expect(verdicts.map(\.vouch?.status) == [.reachable, nil, .silent, .unreachable])
        #expect(verdicts.map(\.state) == [.alive, .alive, .alive, .away])
        #expect(verdicts.map(\.areAllPathsSilent) == [false, false, true, true])
    }

    @Test mutating func `rests on a neighbour's vouch until that neighbour restarts`() throws {
        let reception = receiveVouch(counter: 1)
        let before = try reviewNode9()
        table.setPresence(presence(1, incarnation: 2))
        let after = try reviewNode9()
        #expect(reception == .accepted && before.reachableVia == [id(1)])
        #expect(before.state == .alive && after.state == .away)
    }

    @Test mutating func `answers an outdated vouch with its signer's newer vouch`() {
        let receptions = [5, 5, 2].map { receiveVouch(counter: $0) }
        #expect(receptions == [.accepted, .stale(correction: nil), .stale(correction: vouch(5))])
    }
}

@Suite struct `The gateway election` {
    @Test func `prefers priority to a WAN link, and ranks a server bypassed as faulty last`() {
        var (table, election) = (makeTable(), GatewayElection())
        table.setPresence(presence(1, priority: 1))
        table.setPresence(presence(2, wan: .linked))
        #expect(election.winner(own: presence(0), table: table) == id(1))
        election.refresh(own: presence(0), table: table)
        election.bypass([id(1)])
        #expect(election.winner(own: presence(0), table: table) == id(2))
    }
}

@Suite struct `A node's own presence` {
    @Test func `refutes only its current version, at most every 200 ms`() {
        var own = OwnPresence(
            .init(key: key(0), mesh: mesh, site: "s1", isCentral: false),
            incarnation: Incarnation(1), port: 7374, priority: 0, tuning: tuning)
        let outcomes = [
            own.refute(firstVersion, now: at(0)), own.refute(firstVersion, now: at(1)),
            own.refute(firstVersion.next, now: at(199)),
            own.refute(firstVersion.next, now: at(200)),
        ]
        // The second accusation names a version that is already refuted. The third comes 1 ms too
        // early. Each of the two refutations raises the version counter.
        #expect(outcomes == [.refuted, .accusedOfThePast, .refuteOverLimit, .refuted])
        #expect(own.presence.version.counter == 3 && own.presence.isAuthentic(in: mesh))
    }
}
