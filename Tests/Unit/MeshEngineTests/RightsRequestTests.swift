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
    fileprivate var transfers: [RightsRequest] {
        compactMap { if case .transferRights(_, let request) = $0 { request } else { nil } }
    }
    fileprivate var requested: [LinkID] {
        sent.compactMap { if case .rights = $0.message { $0.id } else { nil } }
    }
    fileprivate var results: [(number: UInt64, holder: CounterRights.Holder?)] {
        compactMap {
            if case .rightsSearchEnded(let number, let from) = $0 { (number, from) } else { nil }
        }
    }
}

/// A bounded counter's value is divided among servers as rights to decrement it, so that it cannot
/// fall below zero during a network partition. A server that lacks rights requests them from
/// another. The tests drive one engine, and `message` is a request for three units.
@Suite struct `Rights to decrement a bounded counter` {
    private let mesh: TestMesh
    private let own: DataDirectory.Identity
    private let neighbour: DataDirectory.Identity
    private let otherSiteServer: DataDirectory.Identity
    private let message: RightsMessage

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("a", site: "s1")
        neighbour = mesh.identity("b", site: "s1")
        otherSiteServer = mesh.identity("c", site: "s2")
        message = RightsMessage(Scope("prices@site/s1")!, try RecordKey("k"), amount: 3)
    }

    private func harness() -> EngineHarness { EngineHarness(own.certificate, key: own.nodeKey) }
    private var requestBytes: [UInt8] { LinkMessage.rights(message.encoded).encoded }

    @Test func `are given to a neighbour that may write to the counter's scope`() {
        var harness = harness()
        let (id, _) = harness.link(neighbour.certificate, dialled: true)
        #expect(
            harness.step(.message(id, requestBytes)).transfers
                == [RightsRequest(message, for: neighbour.certificate.node)])
    }

    @Test func `are not given to another site`() {
        var harness = harness()
        let (id, _) = harness.link(otherSiteServer.certificate, dialled: true)
        let effects = harness.step(.message(id, requestBytes))
        #expect(effects.transfers.isEmpty)
        #expect(effects.closed.isEmpty)
        #expect(harness.engine.counters[.rightsRefused] == 1)
    }

    @Test func `have a limit of 64 open requests per peer`() {
        var harness = harness()
        let (id, _) = harness.link(neighbour.certificate, dialled: true)
        let accepted = (0..<70).flatMap { _ in harness.step(.message(id, requestBytes)).transfers }
        #expect(accepted.count == 64)
        #expect(harness.engine.counters[.rightsOverLimit] == 6)
        _ = harness.step(.rightsTransferred(id))
        #expect(harness.step(.message(id, requestBytes)).transfers.count == 1)
    }

    @Test func `close the link if their request is malformed`() {
        var harness = harness()
        let (id, _) = harness.link(neighbour.certificate, dialled: true)
        let bytes = LinkMessage.rights(Array(message.encoded.dropLast())).encoded
        #expect(harness.step(.message(id, bytes)).closed == [id])
    }

    @Test func `are requested from a linked holder, whose next record ends the wait`() throws {
        var harness = harness()
        let (id, _) = harness.link(neighbour.certificate, dialled: true)
        let holders = [otherSiteServer, neighbour].map {
            CounterRights.Holder(
                shortID: CounterCell.Transfer.shortID(of: $0.certificate.node), amount: 5)
        }
        let write = RightsSearch.WaitingWrite(number: 7, message, holders: holders)
        let searchEffects = harness.step(.seekRights(write))
        // Both holders have rights, but only the neighbour is linked.
        #expect(searchEffects.requested == [id])
        #expect(searchEffects.results.isEmpty)
        let record = try mesh.message(neighbour.certificate)
        var storedOutcome = IngestOutcome()
        storedOutcome.stored = 1
        let searchResults = harness.ingest(id, record, storedOutcome).results
        #expect(searchResults.map(\.number) == [7])
        #expect(searchResults.first?.holder == holders[1])
    }

    @Test func `that both servers need are kept for a moment by the one with the lower ID`() {
        for (holder, rival) in [(own, neighbour), (neighbour, own)] {
            var harness = EngineHarness(holder.certificate, key: holder.nodeKey)
            let (id, _) = harness.link(rival.certificate, dialled: true)
            let rivalID = CounterCell.Transfer.shortID(of: rival.certificate.node)
            _ = harness.step(
                .seekRights(
                    .init(number: 7, message, holders: [.init(shortID: rivalID, amount: 5)])))
            // Count the transfers at once and after 200 ms. Only the lower node ID delays.
            let counts: [Int] = [
                harness.step(.message(id, requestBytes)).transfers.count,
                harness.wait(0.2).transfers.count,
            ]
            #expect(
                counts == (holder.certificate.node < rival.certificate.node ? [0, 1] : [1, 0]))
        }
    }

    @Test func `are given once for copies of a routed request, and not through another site`() {
        var harness = harness()
        let request = RoutedRightsMessage(
            message, holder: CounterCell.Transfer.shortID(of: own.certificate.node),
            receiver: TestMesh.bytes(9, 9), number: 1)
        let bytes: [UInt8] = LinkMessage.routedRights(request.encoded).encoded
        let (otherSiteLink, _) = harness.link(otherSiteServer.certificate, dialled: true)
        #expect(harness.step(.message(otherSiteLink, bytes)).transfers.isEmpty)
        let (id, _) = harness.link(neighbour.certificate, dialled: true)
        let expected = RightsRequest(
            message, for: request.receiver, via: neighbour.certificate.node)
        #expect(harness.step(.message(id, bytes)).transfers == [expected])
        #expect(harness.step(.message(id, bytes)).transfers.isEmpty)
    }

    @Test func `are requested by another site only for its own servers`() {
        var harness = harness()
        let (id, _) = harness.link(otherSiteServer.certificate, dialled: true)
        _ = harness.link(neighbour.certificate, dialled: true)
        let shared = RightsMessage(Scope("cards@all")!, message.key, amount: 3)
        let receivers: [NodeID] = [
            otherSiteServer.certificate.node, neighbour.certificate.node, TestMesh.bytes(9, 9),
        ]
        let counts: [Int] = receivers.map { receiver in
            let request = RoutedRightsMessage(
                shared, holder: CounterCell.Transfer.shortID(of: own.certificate.node),
                receiver: receiver, number: 1)
            return harness.step(.message(id, LinkMessage.routedRights(request.encoded).encoded))
                .transfers.count
        }
        // Only the first receiver belongs to the requesting site. The third is an unknown node.
        #expect(counts == [1, 0, 0])
    }

    @Test func `stay released until their server has caught up, however long that takes`() throws {
        var harness = harness()
        // While the neighbour was switched off, an operator released its rights, which lets the
        // site's other servers use them. The release must last until a sync round has finished.
        _ = harness.step(.rightsChanged(.released([neighbour.certificate.node])))
        let (id, _) = harness.link(neighbour.certificate, dialled: false)
        func releaseEnds(within seconds: Int) -> Bool {
            let effects: [Effect] = (0..<seconds).flatMap { _ in
                harness.step(.progress(id)) + harness.wait(1)
            }
            return effects.contains {
                if case .store(.restoreRights) = $0 { true } else { false }
            }
        }
        var results: [Bool] = [releaseEnds(within: 5)]
        let session: SyncSession = try harness.beginRound(on: id)
        results.append(releaseEnds(within: 40))
        harness.finish(session, on: id, peerLacks: 0)
        results.append(releaseEnds(within: 1))
        // The three results are from before, during and after the round.
        #expect(results == [false, false, true])
    }

    @Test func `stay released until the commits of the peer's round are stored`() throws {
        var harness = harness()
        _ = harness.step(.rightsChanged(.released([neighbour.certificate.node])))
        let (id, _) = harness.link(neighbour.certificate, dialled: false)
        func releaseEnds(within seconds: Double) -> Bool {
            harness.wait(seconds).contains {
                if case .store(.restoreRights) = $0 { true } else { false }
            }
        }
        let session: SyncSession = try harness.beginRound(on: id)
        harness.finish(session, on: id, peerLacks: 1)
        let commits: CommitsMessage = try mesh.message(neighbour.certificate)
        let effects = harness.step(.message(id, LinkMessage.commits(commits.encoded).encoded))
        let request = try #require(effects.ingested.first)
        _ = harness.step(.message(id, LinkMessage.syncEnd.encoded))
        var results: [Bool] = [releaseEnds(within: 3)]
        _ = harness.step(.ingested(id, request, IngestOutcome()))
        results.append(releaseEnds(within: 1))
        #expect(results == [false, true])
    }

    @Test func `are awaited for 200 ms if no holder responds`() {
        var harness = harness()
        _ = harness.link(neighbour.certificate, dialled: true)
        let neighbourID = CounterCell.Transfer.shortID(of: neighbour.certificate.node)
        let write = RightsSearch.WaitingWrite(
            number: 7, message, holders: [.init(shortID: neighbourID, amount: 5)])
        #expect(harness.step(.seekRights(write)).results.isEmpty)
        let searchResults = harness.wait(0.2).results
        #expect(searchResults.map(\.number) == [7])
        #expect(searchResults.first?.holder == nil)
    }
}
