// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshLink
import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

extension [Effect] {
    fileprivate var wishes: [RightsWish] {
        compactMap { if case .transfer(_, let wish) = $0 { wish } else { nil } }
    }
    fileprivate var asked: [LinkID] {
        sent.compactMap { if case .rights = $0.message { $0.id } else { nil } }
    }
    fileprivate var answers: [(number: UInt64, holder: CounterRights.Holder?)] {
        compactMap {
            if case .rightsSought(let number, let from) = $0 { (number, from) } else { nil }
        }
    }
}

@Suite struct `Rights to decrement a bounded counter` {
    private let mesh: TestMesh
    private let own: DataDirectory.Identity
    private let near: DataDirectory.Identity
    private let elsewhere: DataDirectory.Identity
    private let message: RightsMessage

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("a", site: "s1")
        near = mesh.identity("b", site: "s1")
        elsewhere = mesh.identity("c", site: "s2")
        message = RightsMessage(Scope("prices@site/s1")!, try RecordKey("k"), amount: 3)
    }

    private func bench() -> Bench { Bench(own.certificate, key: own.nodeKey) }
    private var wish: [UInt8] { LinkMessage.rights(message.encoded).encoded }

    @Test func `are given to a neighbour that may write there`() {
        var bench = bench()
        let (id, _) = bench.link(near.certificate, dialled: true)
        #expect(
            bench.give(.message(id, wish)).wishes
                == [RightsWish(message, for: near.certificate.node)])
    }

    @Test func `are not given to another site`() {
        var bench = bench()
        let (id, _) = bench.link(elsewhere.certificate, dialled: true)
        let effects = bench.give(.message(id, wish))
        #expect(effects.wishes.isEmpty)
        #expect(effects.closed.isEmpty)
        #expect(bench.engine.counters[.rightsRefused] == 1)
    }

    @Test func `have a limit of 64 open requests per peer`() {
        var bench = bench()
        let (id, _) = bench.link(near.certificate, dialled: true)
        let wanted = (0..<70).flatMap { _ in bench.give(.message(id, wish)).wishes }
        #expect(wanted.count == 64)
        #expect(bench.engine.counters[.rightsOverLimit] == 6)
        _ = bench.give(.transferred(id))
        #expect(bench.give(.message(id, wish)).wishes.count == 1)
    }

    @Test func `close the link if their request is malformed`() {
        var bench = bench()
        let (id, _) = bench.link(near.certificate, dialled: true)
        let bytes = LinkMessage.rights(Array(message.encoded.dropLast())).encoded
        #expect(bench.give(.message(id, bytes)).closed == [id])
    }

    @Test func `are requested from a linked holder, whose next record ends the wait`() throws {
        var bench = bench()
        let (id, _) = bench.link(near.certificate, dialled: true)
        let holders = [elsewhere, near].map {
            CounterRights.Holder(
                name: CounterCell.Transfer.name(of: $0.certificate.node), amount: 5)
        }
        let want = RightsSearch.Want(number: 7, message, holders: holders)
        let begun = bench.give(.seekRights(want))
        #expect(begun.asked == [id])
        #expect(begun.answers.isEmpty)
        let record = try mesh.message(near.certificate)
        var taken = IngestOutcome()
        taken.stored = 1
        let ended = bench.judge(id, record, taken).answers
        #expect(ended.map(\.number) == [7])
        #expect(ended.first?.holder == holders[1])
    }

    @Test func `that both servers need are kept for a moment by the lower node`() {
        for (holder, rival) in [(own, near), (near, own)] {
            var bench = Bench(holder.certificate, key: holder.nodeKey)
            let (id, _) = bench.link(rival.certificate, dialled: true)
            let name = CounterCell.Transfer.name(of: rival.certificate.node)
            _ = bench.give(
                .seekRights(.init(number: 7, message, holders: [.init(name: name, amount: 5)])))
            let counts: [Int] = [
                bench.give(.message(id, wish)).wishes.count, bench.wait(0.2).wishes.count,
            ]
            #expect(
                counts == (holder.certificate.node < rival.certificate.node ? [0, 1] : [1, 0]))
        }
    }

    @Test func `are given once for copies of a routed request, and not through another site`() {
        var bench = bench()
        let request = RoutedRightsMessage(
            message, holder: CounterCell.Transfer.name(of: own.certificate.node),
            receiver: TestMesh.bytes(9, 9), number: 1)
        let bytes: [UInt8] = LinkMessage.routedRights(request.encoded).encoded
        let (foreign, _) = bench.link(elsewhere.certificate, dialled: true)
        #expect(bench.give(.message(foreign, bytes)).wishes.isEmpty)
        let (id, _) = bench.link(near.certificate, dialled: true)
        let expected = RightsWish(message, for: request.receiver, via: near.certificate.node)
        #expect(bench.give(.message(id, bytes)).wishes == [expected])
        #expect(bench.give(.message(id, bytes)).wishes.isEmpty)
    }

    @Test func `are requested by another site only for its own servers`() {
        var bench = bench()
        let (id, _) = bench.link(elsewhere.certificate, dialled: true)
        _ = bench.link(near.certificate, dialled: true)
        let shared = RightsMessage(Scope("cards@all")!, message.key, amount: 3)
        let receivers: [NodeID] = [
            elsewhere.certificate.node, near.certificate.node, TestMesh.bytes(9, 9),
        ]
        let counts: [Int] = receivers.map { receiver in
            let request = RoutedRightsMessage(
                shared, holder: CounterCell.Transfer.name(of: own.certificate.node),
                receiver: receiver, number: 1)
            return bench.give(.message(id, LinkMessage.routedRights(request.encoded).encoded))
                .wishes.count
        }
        #expect(counts == [1, 0, 0])
    }

    @Test func `stay released until their server has caught up, however long that takes`() throws {
        var bench = bench()
        _ = bench.give(.rightsChanged(.released([near.certificate.node])))
        let (id, _) = bench.link(near.certificate, dialled: false)
        func ends(within seconds: Int) -> Bool {
            let effects: [Effect] = (0..<seconds).flatMap { _ in
                bench.give(.progress(id)) + bench.wait(1)
            }
            return effects.contains {
                if case .store(.endRightsRelease) = $0 { true } else { false }
            }
        }
        var results: [Bool] = [ends(within: 5)]
        let session: SyncSession = try bench.beginRound(on: id)
        results.append(ends(within: 40))
        bench.finish(session, on: id, peerLacks: 0)
        results.append(ends(within: 1))
        #expect(results == [false, false, true])
    }

    @Test func `are awaited for 200 ms if no holder responds`() {
        var bench = bench()
        _ = bench.link(near.certificate, dialled: true)
        let name = CounterCell.Transfer.name(of: near.certificate.node)
        let want = RightsSearch.Want(
            number: 7, message, holders: [.init(name: name, amount: 5)])
        #expect(bench.give(.seekRights(want)).answers.isEmpty)
        let ended = bench.wait(0.2).answers
        #expect(ended.map(\.number) == [7])
        #expect(ended.first?.holder == nil)
    }
}
