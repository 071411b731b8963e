// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshIdentity
import MeshLink
import MeshMembership
import MeshReplication
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

@Suite struct `The gateway role` {
    private let mesh: TestMesh
    private let own: Certificate
    private let neighbour: Certificate
    private let neighbourKey: SigningKey
    private let centre: Certificate
    private let centreKey: SigningKey

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("b", key: Bench.key).certificate
        let identity = mesh.identity("a")
        (neighbour, neighbourKey) = (identity.certificate, identity.nodeKey)
        let central = mesh.identity("centre", site: "hq", central: true)
        (centre, centreKey) = (central.certificate, central.nodeKey)
    }

    /// Links the neighbour, which claims the role, and makes the centre's address known.
    private func linkGateway(_ bench: inout Bench) -> LinkID {
        let (id, _) = bench.link(neighbour, dialled: false, wireVersion: 3)
        let presence = Presence(
            key: neighbourKey, mesh: Bench.mesh, version: .init(incarnation: 1, counter: 1),
            status: .alive, wan: .linked, priority: 9, port: 7374)
        var writer = WireWriter()
        Rumour.encode([.presence(presence, address: nil)], to: &writer)
        _ = bench.give(.message(id, LinkMessage.rumours(writer.bytes).encoded))
        _ = bench.give(.known([KnownNode(centre, address: Address("centre:7374"))]))
        return id
    }

    /// Lets time pass while the peer answers every ping and repeats `message`.
    private func wait(
        _ bench: inout Bench, _ seconds: Int, on id: LinkID, hearing message: LinkMessage? = nil
    ) -> [Effect] {
        var all: [Effect] = []
        for _ in 0..<seconds * 5 {
            let effects = bench.wait(0.2)
            all += effects
            for case (id, .ping(let number)) in effects.sent {
                _ = bench.give(.message(id, LinkMessage.pong(number).encoded))
            }
            _ = bench.give(.message(id, (message ?? .graft).encoded))
        }
        return all
    }

    private func centreReport(_ change: (inout ServerReport.Content) -> Void = { _ in }) -> [UInt8]
    {
        var content = ServerReport.Content()
        change(&content)
        let version = Presence.Version(incarnation: 1, counter: 1)
        return ServerReport(key: centreKey, mesh: Bench.mesh, version: version, content).encoded
    }

    @Test func `is taken from a neighbour that passes on only its own records`() throws {
        var bench = Bench(own)
        let near = linkGateway(&bench)
        let theirs = try mesh.message(neighbour)
        _ = bench.give(.committed([try mesh.message(own)]))
        var dialled: [Address] = []
        for frontier in 1...17 as ClosedRange<UInt64> {
            var outcome = IngestOutcome()
            (outcome.frontier, outcome.hasAdvanced, outcome.authorSite) = (frontier, true, "s1")
            _ = bench.judge(near, theirs, outcome)
            dialled +=
                wait(&bench, 1, on: near, hearing: .delivered([theirs.log: frontier])).dialled
        }
        #expect(dialled == ["centre:7374"])
    }

    @Test func `is taken from a neighbour that withholds the record of a release`() {
        var bench = Bench(own)
        let near = linkGateway(&bench)
        let (far, _) = bench.link(centre, dialled: false, wireVersion: 3)
        let report = centreReport { $0.known = [Scope(namespace: "_content", audience: .all): 1] }
        _ = bench.give(.message(near, LinkMessage.report(age: 0, report).encoded))
        _ = bench.give(.holdingsCounted(Holdings()))
        _ = bench.give(.linkDown(far, reason: .otherGateway))
        #expect(bench.engine.missing.isEmpty)
        #expect(wait(&bench, 16, on: near).dialled.contains("centre:7374"))
    }

    @Test func `stays with a neighbour while the centre says that it stores nothing`() throws {
        var bench = Bench(own)
        let near = linkGateway(&bench)
        let report = centreReport { $0.troubles = [.diskStalled] }
        _ = bench.give(.committed([try mesh.message(own)]))
        #expect(wait(&bench, 60, on: near, hearing: .report(age: 0, report)).dialled.isEmpty)
    }

    @Test func `stays with a metered neighbour that repeats a known report`() {
        var bench = Bench(own)
        let near = linkGateway(&bench)
        _ = bench.give(.message(near, LinkMessage.report(age: 0, centreReport()).encoded))
        let repeated = LinkMessage.meteredReport(age: 0, centreReport())
        #expect(wait(&bench, 120, on: near, hearing: repeated).dialled.isEmpty)
    }

    @Test func `stays with a neighbour that passes on one release after another`() {
        var bench = Bench(own)
        let near = linkGateway(&bench)
        for bytes in 0..<6 as Range<UInt64> {
            _ = bench.give(.downloading([TestMesh.bytes(3, 3): bytes, TestMesh.bytes(4, 4): 0]))
            #expect(wait(&bench, 10, on: near).dialled.isEmpty)
        }
    }

    @Test func `dials a second central server when the first confirms nothing`() throws {
        var bench = Bench(own)
        let (far, _) = bench.link(centre, dialled: false, wireVersion: 3)
        let second = mesh.identity("second", site: "hq", central: true).certificate
        _ = bench.give(.known([KnownNode(second, address: Address("second:7374"))]))
        #expect(wait(&bench, 30, on: far).dialled.isEmpty)
        _ = bench.give(.committed([try mesh.message(own)]))
        #expect(wait(&bench, 17, on: far).dialled == ["second:7374"])
    }

    @Test func `is left to a neighbour until the centre stops confirming records`() throws {
        var bench = Bench(own, key: Bench.key)
        let near = linkGateway(&bench)
        #expect(wait(&bench, 60, on: near).dialled.isEmpty)
        let write = try mesh.message(own)
        _ = bench.give(.committed([write]))
        #expect(wait(&bench, 13, on: near).dialled.isEmpty)
        #expect(wait(&bench, 4, on: near).dialled == ["centre:7374"])

        let (far, effects) = bench.link(centre, dialled: true, host: "centre", wireVersion: 3)
        #expect(effects.comparisons == 1)
        _ = bench.give(.message(far, LinkMessage.delivered([write.log: 1]).encoded))
        #expect(wait(&bench, 5, on: near).closed.isEmpty)
        #expect(bench.engine.membership.gateway == own.node)
    }

    @Test func `stays with a neighbour whose WAN link is saturated`() throws {
        var bench = Bench(own)
        let near = linkGateway(&bench)
        _ = bench.give(.committed([try mesh.message(own)]))
        #expect(wait(&bench, 120, on: near, hearing: .delivered([:])).dialled.isEmpty)
    }

    @Test func `is taken from a neighbour that passes on no release`() {
        var bench = Bench(own)
        let near = linkGateway(&bench)
        let manifest: Digest = TestMesh.bytes(3, 3)
        for bytes in 0..<6 as Range<UInt64> {
            _ = bench.give(.downloading([manifest: bytes]))
            #expect(wait(&bench, 10, on: near).dialled.isEmpty)
        }
        #expect(wait(&bench, 13, on: near).dialled == ["centre:7374"])
    }

    @Test func `announces saturation only while a backlog of records moves`() throws {
        var bench = Bench(own)
        let (near, _) = bench.link(neighbour, dialled: false, wireVersion: 3)
        let (far, _) = bench.link(centre, dialled: false, wireVersion: 3)
        func notices(_ effects: [Effect]) -> Int {
            effects.sent.count { id, message in
                guard id == near, case .delivered(let positions) = message else { return false }
                return positions.isEmpty
            }
        }
        #expect(notices(bench.give(.progress(far))) == 0)
        _ = bench.give(.committed([try mesh.message(own, bytes: 50_000)]))
        #expect(notices(bench.give(.progress(far))) == 1)
        #expect(notices(bench.give(.progress(far))) == 0)
    }

    @Test func `is not earned by a link to another site on the LAN`() {
        var bench = Bench(own)
        _ = bench.give(.known([KnownNode(centre, address: Address("centre:7374"))]))
        let (other, _) = bench.link(mesh.identity("c", site: "s2").certificate, dialled: false)
        _ = wait(&bench, 5, on: other)
        #expect(bench.engine.membership.presence.wan == .broken)
    }

    @Test(arguments: [DiskCondition.stalled, .readOnly])
    func `is given up by a server whose disk fails`(condition: DiskCondition) {
        var bench = Bench(own)
        let (far, _) = bench.link(centre, dialled: true)
        #expect(bench.engine.membership.presence.wan == .linked)
        var host = HostState()
        host.diskCondition = condition
        _ = bench.give(.host(host))
        _ = wait(&bench, 2, on: far)
        #expect(bench.engine.membership.presence.wan == .broken)
    }
}
