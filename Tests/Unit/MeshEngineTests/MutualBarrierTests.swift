// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshEngine
import MeshIdentity
@testable import MeshLink
import MeshReplication
import MeshTesting
import MeshTrust
import Testing

private struct OneScope: RecordIndex {
    func scopes() -> [Scope] { [NamespacePolicy.scope] }
    func trie(of scope: Scope) -> AuthorTrie { AuthorTrie() }
    func children(of author: Author, in scope: Scope, level: Int, index: UInt64) -> [Digest] { [] }
    func liveBits(of author: Author, in scope: Scope, leaf: UInt64) -> LeafBits { LeafBits(0) }
}

/// The shop has dialled, and its summary differs from the centre's. By the time that the centre's
/// list arrives, broadcast has made them equal, so the shop ends the round without a second turn.
@Suite struct `A mutual barrier at the responder` {
    private var harness: EngineHarness
    private let shop: Certificate
    private let link: LinkID
    private var session: SyncSession

    init() throws {
        let mesh = try TestMesh()
        shop = mesh.identity("a", site: "s1").certificate
        harness = EngineHarness(mesh.identity("centre", site: "hq", central: true).certificate)
        link = harness.link(shop, dialled: false).0
        let since = harness.now
        _ = harness.wait(1)
        _ = harness.step(.syncWith([shop.node], since: since))
        session = try harness.beginRound(on: link)
        let summary = SyncMessage([.summary([UInt8](repeating: 0, count: 16), .all)])
        let outcome = try session.receive(summary, OneScope())
        #expect(!outcome.isInSync)
        _ = harness.step(.syncComputed(link, session, .outcome(outcome)))
    }

    private var progress: MutualProgress? { harness.engine.mutualProgress[shop.node] }

    private mutating func receive(_ message: LinkMessage) -> [Effect] {
        harness.step(.message(link, message.encoded))
    }

    @Test mutating func `takes its own list of scopes as complete once the round ends`() {
        _ = harness.wait(1)
        #expect(progress?.incoming == [])
        _ = receive(.syncEnd)
        // The list only starts the barriers, which the shop has yet to answer.
        #expect(progress?.incoming == OneScope().scopes())
        #expect(progress?.outgoing == OneScope().scopes())
        #expect(progress?.provenAsOf == nil)
    }

    @Test mutating func `does not if it has failed to read a second turn`() throws {
        let second = try #require(receive(.syncTurn(SyncMessage([.scopes([])]).encoded)).session)
        _ = harness.step(.syncComputed(link, second, .failed))
        _ = receive(.syncEnd)
        #expect(progress?.incoming == [])
        #expect(progress?.provenAsOf == nil)
    }
}
