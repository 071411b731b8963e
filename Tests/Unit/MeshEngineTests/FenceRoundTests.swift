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
    fileprivate var roundResults: [Bool] {
        compactMap { if case .fenceRoundEnded(_, let isComplete) = $0 { isComplete } else { nil } }
    }
    fileprivate var storedFences: [RequestFence] {
        compactMap { if case .storeFence(_, _, let fence) = $0 { fence } else { nil } }
    }
}

/// A fence is a server's promise never to apply a refused request. A round collects that promise
/// from the other servers of the site.
@Suite struct `A fence round` {
    private let mesh: TestMesh
    private let own: DataDirectory.Identity
    private let fence: RequestFence

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("a", site: "s1")
        fence = RequestFence(
            requestID: RequestInfo.id(of: "sale"), fingerprint: RequestFingerprint(bits: 1),
            reason: .floor,
            scopes: [Scope(namespace: "stock", audience: .site("s1"))])
    }

    @Test(arguments: [false, true])
    func `succeeds only once every other server of the site has agreed`(lastAgrees: Bool) {
        var harness = EngineHarness(own.certificate, key: own.nodeKey)
        let (first, _) = harness.link(mesh.identity("b", site: "s1").certificate, dialled: true)
        let (last, _) = harness.link(mesh.identity("c", site: "s1").certificate, dialled: true)
        let (remote, _) = harness.link(mesh.identity("d", site: "s2").certificate, dialled: true)
        let round = FenceRound(number: 7, fence: fence, deadline: Instant(nanoseconds: .max))
        let asked: [LinkID] = harness.step(.fence(round)).sent.map { $0.id }
        #expect(asked == [first, last])
        for link in [first, first, remote] {
            #expect(
                harness.step(.message(link, LinkMessage.fenced(7, true).encoded)).roundResults
                    .isEmpty
            )
        }
        let effects = harness.step(.message(last, LinkMessage.fenced(7, lastAgrees).encoded))
        #expect(effects.roundResults == [lastAgrees])
    }

    @Test(arguments: ["s1", "s2"])
    func `makes a server queue at most 256 fences, and none from other sites`(site: String) {
        var harness = EngineHarness(own.certificate, key: own.nodeKey)
        let (link, _) = harness.link(mesh.identity("b", site: site).certificate, dialled: true)
        let message: [UInt8] = LinkMessage.fence(1, fence.encoded).encoded
        let stored = (0..<300).flatMap { _ in harness.step(.message(link, message)).storedFences }
        // The test never completes a store request, and at most 256 fences may be pending.
        #expect(stored.count == (site == "s1" ? 256 : 0))
    }
}
