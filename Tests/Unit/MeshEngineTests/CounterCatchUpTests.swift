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
    private var harness: EngineHarness

    init() throws {
        mesh = try TestMesh()
        harness = EngineHarness(mesh.identity("a", site: "s1").certificate)
        _ = harness.step(.rightsChanged(.unconfirmed))
        _ = harness.wait(0.2)
    }

    private mutating func compare(on id: LinkID, equal: Set<Scope>) throws {
        var outcome = SyncSession.Outcome()
        outcome.counters = CounterComparison(counters: [stock, cards], basis: [], complete: equal)
        outcome.counters?.streamed = [stock, cards]
        _ = harness.step(.compared(id, try harness.beginRound(on: id), .outcome(outcome)))
    }

    private mutating func confirmations() -> [Set<Scope>?] {
        var all: [Set<Scope>?] = []
        for case .rightsChanged(.confirmed(let scopes)) in harness.wait(0.2) { all.append(scopes) }
        return all
    }

    @Test mutating func `uses a namespace as soon as the gateway has relayed it`() throws {
        let (id, _) = harness.link(mesh.identity("b", site: "s1").certificate, dialled: false)
        for message in [LinkMessage.catchingUp(true), .centreConfirmed([])] {
            _ = harness.step(.message(id, message.encoded))
        }
        try compare(on: id, equal: [stock, cards])
        _ = harness.step(.message(id, LinkMessage.centreConfirmed([stock]).encoded))
        #expect(confirmations() == [], "that round preceded the report")
        try compare(on: id, equal: [stock, cards])
        #expect(confirmations() == [[stock]])
    }

    @Test mutating func `needs no equality after two rounds whose streams were stored`() throws {
        let centre: Certificate = mesh.identity("c", site: "hq", central: true).certificate
        let (id, _) = harness.link(centre, dialled: false)
        var gap = IngestOutcome()
        gap.hasGap = true
        for isStreaming in [false, false, true, true] {
            try compare(on: id, equal: [])
            if isStreaming {
                _ = harness.ingest(id, try mesh.message(centre, in: cards), gap)
                _ = harness.ingest(id, try mesh.message(centre, in: stock), IngestOutcome())
            }
            #expect(confirmations() == [])
            _ = harness.step(.message(id, LinkMessage.syncEnd.encoded))
        }
        #expect(confirmations() == [[stock]])
    }
}
