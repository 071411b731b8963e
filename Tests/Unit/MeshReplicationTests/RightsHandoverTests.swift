// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshTesting
import Testing

/// A share is a server's rights to decrement bounded counters. A neighbour uses it while the owner
/// is stopped. If an operator releases an unreachable server, its rights pass to the heir.
@Suite struct `The handover of a stopping server's counter rights` {
    private typealias Peer = RightsHandover.Peer

    private let a: NodeID = TestMesh.bytes(1, 1)
    private let b: NodeID = TestMesh.bytes(2, 2)
    private let c: NodeID = TestMesh.bytes(3, 3)
    private let scope: Scope = Scope("stock@site/s1")!

    private func directory(
        at own: NodeID, _ records: [ShareCustody] = [], unreachable: Set<NodeID> = []
    ) -> RightsDirectory {
        var directory = RightsDirectory(own: own, site: "s1")
        let lost: RightsDirectory.Server.State = .unreachable(since: Instant(nanoseconds: 0))
        directory.apply(
            .site("s1", [a, b, c].map { .init($0, unreachable.contains($0) ? lost : .alive) }))
        directory.apply(.custody(ShareCustody.latest(of: records)))
        return directory
    }

    private func peer(willing: Bool? = true, stopping: Bool = false) -> Peer {
        var peer = Peer()
        peer.isWilling = willing
        peer.isStopping = stopping
        peer.isCaughtUp = true
        return peer
    }

    /// The shares of a, b and c are 1, 10 and 100, so each digit counts the users of one.
    private func spendable(at node: NodeID, _ directory: RightsDirectory) -> Int64 {
        let cells: [(node: NodeID, cell: CounterCell)] = zip([a, b, c], [Int64(1), 10, 100]).map {
            let addition = Increment(id: UInt64($1), amount: $1)
            return (
                $0,
                .incremented(
                    by: addition, of: Author(node: $0, generation: WriterGeneration(1)), beside: [])
            )
        }
        return CounterRights(cells, succession: directory.succession(in: scope)).of(node)
    }

    @Test func `never gives a share two users, and ends with each at its owner`() throws {
        let nodes: [NodeID] = [a, b, c]
        var greatest: Int64 = 0
        for seed in UInt64(0)..<20 {
            var random = SeededGenerator(seed: seed)
            var known: [[ShareCustody]] = [[], [], []]
            var amounts: [Int64] = []
            for step in 0..<115 {
                // 100 steps with random stops, links and deliveries, then 15 without faults.
                let isCalm: Bool = step >= 100
                let index: Int = isCalm ? step % 3 : .random(in: 0..<3, using: &random)
                let arrived = known.joined().filter { _ in isCalm || .random(using: &random) }
                known[index] = ShareCustody.latest(of: known[index] + arrived).values
                    .sorted { $0.owner < $1.owner }
                var peers: [NodeID: Peer] = [:]
                for node in nodes where node != nodes[index] && (isCalm || .random(using: &random))
                {
                    peers[node] = peer()
                }
                let rules = RightsHandover(
                    directory(at: nodes[index], known[index]), peers: peers,
                    stoppingFor: !isCalm && .random(using: &random) ? .seconds(1) : nil)
                known[index] += rules.moves.map(\.next)
                amounts = zip(nodes, known).map { spendable(at: $0, directory(at: $0, $1)) }
                let digits = String(amounts.reduce(0, +))
                try #require(digits.allSatisfy { $0 <= "1" }, "seed \(seed), step \(step)")
                greatest = max(greatest, amounts[index])
            }
            #expect(amounts == [1, 10, 100], "seed \(seed)")
        }
        #expect(greatest > 100)
    }

    @Test func `needs a willing neighbour that keeps running, and none of an older version`() {
        func stop(_ peers: [NodeID: Peer], after seconds: Int) -> RightsHandover {
            RightsHandover(directory(at: c), peers: peers, stoppingFor: .seconds(seconds))
        }
        #expect(stop([a: peer(), b: peer()], after: 0).moves.isEmpty)
        #expect(stop([a: peer(), b: peer()], after: 1).moves.map(\.next.holder) == [a])
        #expect(!stop([a: peer()], after: 4).isFinished)
        #expect(stop([a: peer()], after: 5).isFinished)
        #expect(stop([:], after: 0).isFinished)
        let unfit: [[NodeID: Peer]] = [
            [a: peer(stopping: true)], [a: peer(willing: false)],
            [a: peer(), b: peer(willing: nil)],
        ]
        for peers in unfit {
            #expect(stop(peers, after: 2).moves.isEmpty)
            #expect(stop(peers, after: 2).isFinished)
        }
    }

    @Test func `ends the use of a share before its record is written`() {
        var giver: RightsDirectory = directory(at: b)
        giver.apply(.surrendered(giver.custody(of: b)))
        #expect(spendable(at: b, giver) == 0)
    }

    @Test func `waits for the last sales of the giver`() throws {
        var share = ShareCustody(of: b, serial: 1, from: b, to: a)
        share.progress = [scope: [b: 7]]
        #expect(try ShareCustody(decoding: share.encoded, by: b) == share)
        #expect(spendable(at: a, directory(at: a, [share])) == 1)
        func accepted(with peers: [NodeID: Peer]) -> [UInt64] {
            let rules = RightsHandover(directory(at: a, [share]), peers: peers, stoppingFor: nil)
            return [6, 7, 8].filter { sum in
                rules.moves.contains { $0.isAllowed(at: [scope: [b: sum]], members: [a, b]) }
            }
        }
        #expect(accepted(with: [b: peer()]) == [7, 8])
        #expect(accepted(with: [b: Peer()]) == [])
        #expect(accepted(with: [:]) == [7])
    }

    @Test func `overrides a release of the owner, and yields to one of the holder`() {
        // b has borrowed c's share, and both are unreachable. Releasing c gives a nothing.
        let share = ShareCustody(of: c, serial: 2, from: b, to: b)
        var heir: RightsDirectory = directory(at: a, [share], unreachable: [b, c])
        #expect(Set(heir.blockers.values) == [CounterCell.Transfer.shortID(of: b)])
        heir.apply(.released([c]))
        #expect(spendable(at: a, heir) == 1)
        // Releasing b gives a the share of b at once, but that of c only after it has caught up.
        heir.apply(.released([b]))
        #expect(spendable(at: a, heir) == 11)
        #expect(RightsHandover(heir, peers: [c: Peer()], stoppingFor: nil).moves.isEmpty)
        let former: NodeID = TestMesh.bytes(4, 4)
        heir.apply(.inherited([]))
        heir.apply(.site("s1", heir.members + [.init(former, .former)]))
        #expect(RightsHandover(heir, peers: [:], stoppingFor: nil).moves.isEmpty)
        heir.apply(.inherited([former]))
        let moves: [ShareMove] = RightsHandover(heir, peers: [:], stoppingFor: nil).moves
        heir.apply(.custody(ShareCustody.latest(of: [share] + moves.map(\.next))))
        #expect(spendable(at: a, heir) == 111)
    }
}
