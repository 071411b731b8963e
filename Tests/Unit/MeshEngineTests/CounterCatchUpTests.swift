// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshLink
import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

@Suite struct CounterCatchUpTests {
    private let mesh: TestMesh
    private let stock: Scope = Scope("stock@site/s1")!
    private let cards: Scope = Scope("cards@all")!
    private var bench: Bench

    init() throws {
        mesh = try TestMesh()
        bench = Bench(mesh.identity("a", site: "s1").certificate)
        _ = bench.give(.rightsChanged(.unconfirmed))
        _ = bench.wait(0.2)
    }

    private mutating func compare(on id: LinkID, equal: Set<Scope>) throws {
        var outcome = SyncSession.Outcome()
        outcome.counters = CounterComparison(counters: [stock, cards], basis: [], complete: equal)
        outcome.counters?.streamed = [stock, cards]
        _ = bench.give(.compared(id, try bench.beginRound(on: id), .outcome(outcome)))
    }

    private mutating func confirmations() -> [Set<Scope>?] {
        var all: [Set<Scope>?] = []
        for case .rightsChanged(.confirmed(let scopes)) in bench.wait(0.2) { all.append(scopes) }
        return all
    }

    @Test mutating func `uses a namespace as soon as the gateway has relayed it`() throws {
        let (id, _) = bench.link(mesh.identity("b", site: "s1").certificate, dialled: false)
        for message in [LinkMessage.catchingUp(true), .centreConfirmed([])] {
            _ = bench.give(.message(id, message.encoded))
        }
        try compare(on: id, equal: [stock, cards])
        _ = bench.give(.message(id, LinkMessage.centreConfirmed([stock]).encoded))
        #expect(confirmations() == [], "that round preceded the report")
        try compare(on: id, equal: [stock, cards])
        #expect(confirmations() == [[stock]])
    }

    @Test mutating func `needs no equality after two rounds whose streams were stored`() throws {
        let centre: Certificate = mesh.identity("c", site: "hq", central: true).certificate
        let (id, _) = bench.link(centre, dialled: false)
        var gap = IngestOutcome()
        gap.hasGap = true
        for isStreaming in [false, false, true, true] {
            try compare(on: id, equal: [])
            if isStreaming {
                _ = bench.judge(id, try mesh.message(centre, in: cards), gap)
                _ = bench.judge(id, try mesh.message(centre, in: stock), IngestOutcome())
            }
            #expect(confirmations() == [])
            _ = bench.give(.message(id, LinkMessage.syncEnd.encoded))
        }
        #expect(confirmations() == [[stock]])
    }
}
