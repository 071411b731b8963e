// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshTesting
import Testing

/// A server's *rights* are the amount that it may subtract from a bounded counter. When it stops,
/// it lends them to a neighbour, in two `RightsCustody` records. In each, `of` is the owner of the
/// rights, `from` the author of the record, and `to` the new holder:
/// - `RightsCustody(of: b, serial: 1, from: b, to: a)`: `b` offers its rights to `a`.
/// - `RightsCustody(of: b, serial: 2, from: a, to: a)`: `a` accepts them.
///
/// An operator can *release* the rights of an unreachable server. They then pass to the *heir*, the
/// site's earliest enrolled server, which is `a` here.
@Suite struct `The handover of a stopping server's counter rights` {
    private typealias Peer = RightsHandover.Peer

    private let a: NodeID = TestMesh.bytes(1, 1)
    private let b: NodeID = TestMesh.bytes(2, 2)
    private let c: NodeID = TestMesh.bytes(3, 3)
    private let scope: Scope = Scope("stock@site/s1")!

    /// What the server `own` knows: which servers are reachable, and who holds whose rights.
    private func directory(
        at own: NodeID, _ records: [RightsCustody] = [], unreachable: Set<NodeID> = []
    ) -> RightsDirectory {
        var directory = RightsDirectory(own: own, site: "s1")
        let down: RightsDirectory.Server.State = .unreachable(since: Instant(nanoseconds: 0))
        directory.apply(
            .site("s1", [a, b, c].map { .init($0, unreachable.contains($0) ? down : .alive) }))
        directory.apply(.custody(RightsCustody.latest(of: records)))
        return directory
    }

    /// A linked neighbour whose records have all arrived. A plain `Peer()` is one that still lags.
    ///
    /// - Parameter willing: Whether it agrees to borrow rights; nil if it never responds, like a
    ///   server of an old version.
    private func caughtUpPeer(willing: Bool? = true, stopping: Bool = false) -> Peer {
        var peer = Peer()
        peer.isWilling = willing
        peer.isStopping = stopping
        peer.isCaughtUp = true
        return peer
    }

    /// Returns how much `node` may subtract from a counter to which `a` added 1, `b` 10 and `c`
    /// 100. The digits thus show whose rights it can use: 101 means those of `c` and `a`.
    private func spendable(at node: NodeID, _ directory: RightsDirectory) -> Int64 {
        let cells: [(node: NodeID, cell: CounterCell)] = zip([a, b, c], [Int64(1), 10, 100]).map {
            let addition = Increment(id: UInt64($1), amount: $1)
            return (
                $0,
                .incremented(
                    by: addition, of: Author(node: $0, generation: WriterGeneration(1)),
                    liveCells: [])
            )
        }
        return CounterRights(cells, succession: directory.succession(in: scope)).of(node)
    }

    @Test func `never lets two servers use the same rights, and returns them in the end`() throws {
        let nodes: [NodeID] = [a, b, c]
        var mostSpendable: Int64 = 0
        for seed in UInt64(0)..<20 {
            var random = SeededGenerator(seed: seed)
            var records: [[RightsCustody]] = [[], [], []]
            var amounts: [Int64] = []
            for step in 0..<115 {
                // 100 steps with random stops, links and deliveries, then 15 without faults.
                let isFaultFree: Bool = step >= 100
                let index: Int = isFaultFree ? step % 3 : .random(in: 0..<3, using: &random)
                let arrived = records.joined().filter { _ in isFaultFree || .random(using: &random)
                }
                records[index] = RightsCustody.latest(of: records[index] + arrived).values
                    .sorted { $0.owner < $1.owner }
                var peers: [NodeID: Peer] = [:]
                for node in nodes
                where node != nodes[index] && (isFaultFree || .random(using: &random)) {
                    peers[node] = caughtUpPeer()
                }
                let handover = RightsHandover(
                    directory(at: nodes[index], records[index]), peers: peers,
                    stoppingFor: !isFaultFree && .random(using: &random) ? .seconds(1) : nil)
                records[index] += handover.changes.map(\.next)
                amounts = zip(nodes, records).map { spendable(at: $0, directory(at: $0, $1)) }
                // If two servers could use the same rights, the sum would have a 2, as in 121.
                let digits = String(amounts.reduce(0, +))
                try #require(digits.allSatisfy { $0 <= "1" }, "seed \(seed), step \(step)")
                mostSpendable = max(mostSpendable, amounts[index])
            }
            #expect(amounts == [1, 10, 100], "seed \(seed)")
        }
        // At some point a server had borrowed rights, so the test did exercise lending.
        #expect(mostSpendable > 100)
    }

    @Test func `happens only if all neighbours respond and a running one is willing`() {
        func stop(_ peers: [NodeID: Peer], after seconds: Int) -> RightsHandover {
            RightsHandover(directory(at: c), peers: peers, stoppingFor: .seconds(seconds))
        }
        // A stopping server lends its rights after 1 second, and gives up after 5.
        #expect(stop([a: caughtUpPeer(), b: caughtUpPeer()], after: 0).changes.isEmpty)
        #expect(
            stop([a: caughtUpPeer(), b: caughtUpPeer()], after: 1).changes.map(\.next.holder) == [a]
        )
        #expect(!stop([a: caughtUpPeer()], after: 4).mayStop)
        #expect(stop([a: caughtUpPeer()], after: 5).mayStop)
        #expect(stop([:], after: 0).mayStop)
        // It keeps them if the neighbour stops too or declines, or if any neighbour never responds.
        let unsuitablePeers: [[NodeID: Peer]] = [
            [a: caughtUpPeer(stopping: true)], [a: caughtUpPeer(willing: false)],
            [a: caughtUpPeer(), b: caughtUpPeer(willing: nil)],
        ]
        for peers in unsuitablePeers {
            #expect(stop(peers, after: 2).changes.isEmpty)
            #expect(stop(peers, after: 2).mayStop)
        }
    }

    @Test func `waits for the end of a release, which the neighbour may already have written`() {
        var returned: RightsDirectory = directory(at: c)
        func stop(_ peers: [NodeID: Peer], after seconds: Int) -> RightsHandover {
            RightsHandover(returned, peers: peers, stoppingFor: .seconds(seconds))
        }
        returned.apply(.released([c]))
        #expect(stop([a: caughtUpPeer()], after: 1).changes.isEmpty)
        #expect(!stop([a: caughtUpPeer(willing: nil)], after: 0).mayStop)
        #expect(!stop([a: caughtUpPeer()], after: 4).mayStop)
        #expect(stop([a: caughtUpPeer()], after: 5).mayStop)
        #expect(stop([a: caughtUpPeer(stopping: true)], after: 0).mayStop)
        #expect(stop([:], after: 0).mayStop)
        returned.apply(.released([]))
        #expect(stop([a: caughtUpPeer()], after: 1).changes.map(\.next.holder) == [a])
    }

    @Test func `waits for the borrower's response, which a return of the rights may precede`() {
        func mayStop(_ record: RightsCustody, _ peer: Peer, after seconds: Int) -> Bool {
            RightsHandover(
                directory(at: c, [record]), peers: [a: peer], stoppingFor: .seconds(seconds)
            ).mayStop
        }
        let lent = RightsCustody(of: c, serial: 2, from: a, to: a)
        #expect(!mayStop(lent, caughtUpPeer(willing: nil), after: 1))
        #expect(mayStop(lent, caughtUpPeer(willing: nil), after: 2))
        #expect(!mayStop(lent, caughtUpPeer(), after: 0))
        #expect(mayStop(lent, caughtUpPeer(), after: 1))
        #expect(!mayStop(RightsCustody(of: c, serial: 3, from: a, to: c), caughtUpPeer(), after: 2))
    }

    @Test func `stops the lender from using its rights before the offer is stored`() {
        var lender: RightsDirectory = directory(at: b)
        lender.apply(.givingAway(lender.custody(of: b)))
        #expect(spendable(at: b, lender) == 0)
    }

    @Test func `is accepted only once the lender's last decrements have arrived`() throws {
        var custody = RightsCustody(of: b, serial: 1, from: b, to: a)
        custody.logLengths = [scope: [b: 7]]
        #expect(try RightsCustody(decoding: custody.encoded, by: b) == custody)
        #expect(spendable(at: a, directory(at: a, [custody])) == 1)
        func accepted(with peers: [NodeID: Peer]) -> [UInt64] {
            let handover = RightsHandover(
                directory(at: a, [custody]), peers: peers, stoppingFor: nil)
            return [6, 7, 8].filter { storedCount in
                handover.changes.contains {
                    $0.isAllowed(given: [scope: [b: storedCount]], members: [a, b])
                }
            }
        }
        // `b` had written 7 records when it made the offer. While `b` is linked, `a` must have
        // caught up and store at least 7. Without a link, it must store exactly 7.
        #expect(accepted(with: [b: caughtUpPeer()]) == [7, 8])
        #expect(accepted(with: [b: Peer()]) == [])
        #expect(accepted(with: [:]) == [7])
    }

    @Test func `passes lent rights to the heir only when the borrower is released`() {
        // `b` has borrowed the rights of `c`, and both are unreachable. All unusable rights thus
        // depend on `b`, and releasing `c` has no effect.
        let custody = RightsCustody(of: c, serial: 2, from: b, to: b)
        var heir: RightsDirectory = directory(at: a, [custody], unreachable: [b, c])
        #expect(Set(heir.blockerByOwner.values) == [CounterCell.Transfer.shortID(of: b)])
        heir.apply(.released([c]))
        #expect(spendable(at: a, heir) == 1)
        // Releasing `b` passes its own rights to `a` at once. The borrowed ones do not follow while
        // `a` lags behind a peer.
        heir.apply(.released([b]))
        #expect(spendable(at: a, heir) == 11)
        #expect(RightsHandover(heir, peers: [c: Peer()], stoppingFor: nil).changes.isEmpty)
        // Nor do they follow while the last decrements of a removed server may be missing.
        let former: NodeID = TestMesh.bytes(4, 4)
        heir.apply(.caughtUpWithFormer([]))
        heir.apply(.site("s1", heir.members + [.init(former, .former)]))
        #expect(RightsHandover(heir, peers: [:], stoppingFor: nil).changes.isEmpty)
        // Once those have arrived, `a` takes over.
        heir.apply(.caughtUpWithFormer([former]))
        let changes: [CustodyChange] = RightsHandover(heir, peers: [:], stoppingFor: nil).changes
        heir.apply(.custody(RightsCustody.latest(of: [custody] + changes.map(\.next))))
        #expect(spendable(at: a, heir) == 111)
    }
}
