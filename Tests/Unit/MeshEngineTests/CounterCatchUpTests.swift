// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshLink
import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

/// A new or restored server may lack decrements of bounded counters, and could spend the same
/// rights twice. So it uses a scope's counters only once the scope is *confirmed*: anti-entropy has
/// shown that it has all that its neighbours and the centre had.
///
/// The fixture is one such engine with two counter scopes. The test plays its peer and its store.
@Suite struct CounterCatchUpTests {
    private let mesh: TestMesh
    private let stock: Scope = Scope("stock@site/s1")!
    private let cards: Scope = Scope("cards@all")!
    private var harness: EngineHarness

    init() throws {
        mesh = try TestMesh()
        harness = EngineHarness(mesh.identity("a", site: "s1").certificate)
        _ = harness.step(.rightsChanged(.catchUpNeeded))
        _ = harness.wait(0.2)
    }

    /// Begins an anti-entropy round that finds the digests of the given scopes equal.
    private mutating func compare(on id: LinkID, equal: Set<Scope>) throws {
        var outcome = SyncSession.Outcome()
        outcome.counters = CounterComparison(
            counterScopes: [stock, cards], prerequisites: [], caughtUp: equal)
        outcome.counters?.coveredByRound = [stock, cards]
        _ = harness.step(.syncComputed(id, try harness.beginRound(on: id), .outcome(outcome)))
    }

    /// Runs one tick, and returns the sets of scopes that it confirms. Nil stands for all scopes.
    private mutating func confirmations() -> [Set<Scope>?] {
        var all: [Set<Scope>?] = []
        for case .rightsChanged(.confirmed(let scopes)) in harness.wait(0.2) { all.append(scopes) }
        return all
    }

    @Test mutating func `a neighbour confirms a scope after syncing it with the centre`() throws {
        let (id, _) = harness.link(mesh.identity("b", site: "s1").certificate, dialled: false)
        // The neighbour is catching up too, and has nothing from the centre yet.
        for message in [LinkMessage.catchingUp(true), .centreConfirmed([])] {
            _ = harness.step(.message(id, message.encoded))
        }
        try compare(on: id, equal: [stock, cards])
        // The neighbour reports that it now has the centre's records of `stock`. Only a round that
        // begins after this report proves that this server has those records too.
        _ = harness.step(.message(id, LinkMessage.centreConfirmed([stock]).encoded))
        #expect(confirmations() == [], "that round preceded the report")
        try compare(on: id, equal: [stock, cards])
        #expect(confirmations() == [[stock]])
    }

    @Test mutating func `two fully stored rounds confirm a scope whose digests differ`() throws {
        let centre: Certificate = mesh.identity("c", site: "hq", central: true).certificate
        let (id, _) = harness.link(centre, dialled: false)
        var gapOutcome = IngestOutcome()
        gapOutcome.hasGap = true
        // The centre sends nothing in two rounds, which proves nothing. In the next two, its
        // commits to `stock` are stored, but those to `cards` leave a gap.
        for isStreaming in [false, false, true, true] {
            try compare(on: id, equal: [])
            if isStreaming {
                _ = harness.ingest(id, try mesh.message(centre, in: cards), gapOutcome)
                _ = harness.ingest(id, try mesh.message(centre, in: stock), IngestOutcome())
            }
            #expect(confirmations() == [])
            _ = harness.step(.message(id, LinkMessage.syncEnd.encoded))
        }
        #expect(confirmations() == [[stock]])
    }
}
