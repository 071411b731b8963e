// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
@testable import MeshEngine
import MeshLink
import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// A server may leave for good only after a handover: an anti-entropy round must prove that a peer
/// has all its records. The tests play that peer and the store. With many scopes, each round
/// compares only one subset (window) of them.
@Suite struct `A server that leaves the mesh` {
    private let own: Certificate
    private let peer: Certificate
    private let newPeer: Certificate
    private let ownScopes = [Scope("prices@site/s1")!]

    init() throws {
        let mesh = try TestMesh()
        own = mesh.identity("own").certificate
        peer = mesh.identity("peer").certificate
        newPeer = mesh.identity("stranger").certificate
    }

    private static func inSync(windows: Int = 1) -> SyncStepResult {
        var outcome = SyncSession.Outcome()
        outcome.isInSync = true
        outcome.subsetCount = windows
        return .outcome(outcome)
    }

    private static let summary = SyncMessage([.summary([UInt8](repeating: 1, count: 16), .all)])

    /// Begins an anti-entropy round. If the engine initiates the round, pass the `effects` in which
    /// the engine started it. Pass nil to make the peer initiate the round.
    private func begin(
        _ harness: inout EngineHarness, _ id: LinkID, _ effects: [Effect]?
    ) throws -> SyncSession {
        guard let effects else {
            let turn = LinkMessage.syncTurn(Self.summary.encoded).encoded
            return try #require(harness.step(.message(id, turn)).session)
        }
        let initialSession = try #require(effects.session)
        var firstTurn = SyncSession.Outcome()
        firstTurn.reply = Self.summary
        _ = harness.step(.syncComputed(id, initialSession, .outcome(firstTurn)))
        let response = LinkMessage.syncAnswer(SyncMessage().encoded).encoded
        var session = try #require(harness.step(.message(id, response)).session)
        _ = try session.receive(SyncMessage(), EmptyIndex())
        return session
    }

    /// Runs a round that finds both ends equal.
    private func completeRound(
        _ harness: inout EngineHarness, _ id: LinkID, _ effects: [Effect]?, windows: Int = 1
    ) throws -> [Effect] {
        let session = try begin(&harness, id, effects)
        return harness.step(.syncComputed(id, session, Self.inSync(windows: windows)))
    }

    @Test func `hands over to a peer that is proven to hold all its records`() throws {
        var harness = EngineHarness(own)
        let (id, linkEffects) = harness.link(peer, dialled: true)
        _ = try completeRound(&harness, id, linkEffects + harness.wait(1))
        let handoverEffects =
            harness.step(.handOver(scopes: ownScopes, isForced: false)) + harness.wait(1)
        #expect(handoverEffects.handedOver.isEmpty)
        #expect(try completeRound(&harness, id, handoverEffects).handedOver == [.to(peer.node)])
        #expect(harness.wait(20).handedOver.isEmpty)
    }

    @Test(arguments: [true, false])
    func `ignores a round that began before its last write`(
        dialled: Bool
    ) throws {
        var harness = EngineHarness(own)
        let (id, linkEffects) = harness.link(peer, dialled: dialled)
        let earlyRound = try begin(&harness, id, dialled ? linkEffects : nil)
        _ = harness.step(.handOver(scopes: ownScopes, isForced: false))
        let roundEndEffects = harness.step(.syncComputed(id, earlyRound, Self.inSync()))
        #expect(roundEndEffects.handedOver.isEmpty)
        let laterEffects = roundEndEffects + harness.wait(1)
        #expect(
            try completeRound(&harness, id, dialled ? laterEffects : nil).handedOver == [
                .to(peer.node)
            ])
    }

    @Test func `does not hand over to a peer that may not read all its scopes`() throws {
        var harness = EngineHarness(own)
        let (id, linkEffects) = harness.link(peer, dialled: true)
        _ = try completeRound(&harness, id, linkEffects)
        let scopesOfBothSites = ownScopes + [Scope("prices@site/s2")!]
        let handoverEffects =
            harness.step(.handOver(scopes: scopesOfBothSites, isForced: false)) + harness.wait(1)
        #expect(try completeRound(&harness, id, handoverEffects).handedOver.isEmpty)
    }

    @Test(arguments: [false, true])
    func `stays if no peer holds all its records, unless forced`(isForced: Bool) {
        var harness = EngineHarness(own)
        _ = harness.link(peer, dialled: false)
        let response =
            harness.step(.handOver(scopes: ownScopes, isForced: isForced)) + harness.wait(20)
        #expect(response.handedOver == [isForced ? .toNobody : .refused])
    }

    @Test func `announces its departure, and does not hand over to a departing peer`() throws {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(peer, dialled: false)
        let effects = harness.step(.handOver(scopes: ownScopes, isForced: false))
        #expect(effects.sent.contains { $0.id == id && $0.message == .leaving(true) })
        _ = harness.step(.message(id, LinkMessage.leaving(true).encoded))
        #expect(try completeRound(&harness, id, nil).handedOver.isEmpty)
        // The peer stays after all.
        _ = harness.step(.message(id, LinkMessage.leaving(false).encoded))
        #expect(try completeRound(&harness, id, nil).handedOver == [.to(peer.node)])
        // A new peer learns of the departure before its first round.
        let newLinkEffects = harness.link(newPeer, dialled: true).1
        #expect(newLinkEffects.sent.contains { $0.message == .leaving(true) })
        #expect(harness.step(.cancelDeparture).sent.contains { $0.message == .leaving(false) })
    }

    @Test(arguments: [true, false])
    func `hands over only once every window of scopes was equal after its last write`(
        dialled: Bool
    ) throws {
        var harness = EngineHarness(own)
        let (id, linkEffects) = harness.link(peer, dialled: dialled)
        func next(_ effects: [Effect]) -> [Effect]? { dialled ? effects : nil }
        // One window is compared before the handover starts, and the second is in progress.
        let first = try completeRound(&harness, id, next(linkEffects), windows: 2)
        let earlyRound = try begin(&harness, id, next(first))
        _ = harness.step(.handOver(scopes: ownScopes, isForced: false))
        let roundEndEffects = harness.step(.syncComputed(id, earlyRound, Self.inSync(windows: 2)))
        #expect(roundEndEffects.handedOver.isEmpty)
        // Neither of those rounds counts, so both windows must be compared again.
        let second = try completeRound(
            &harness, id, next(roundEndEffects + harness.wait(1)), windows: 2)
        #expect(second.handedOver.isEmpty)
        let third = try completeRound(&harness, id, next(second + harness.wait(1)), windows: 2)
        #expect(third.handedOver == [.to(peer.node)])
    }
}

struct EmptyIndex: RecordIndex {
    func scopes() -> [Scope] { [] }
    func trie(of scope: Scope) -> AuthorTrie { AuthorTrie() }
    func children(of author: Author, in scope: Scope, level: Int, index: UInt64) -> [Digest] { [] }
    func liveBits(of author: Author, in scope: Scope, leaf: UInt64) -> LeafBits { LeafBits(0) }
}

extension [Effect] {
    fileprivate var handedOver: [HandOver] {
        compactMap { if case .handedOver(let response) = $0 { response } else { nil } }
    }
}
