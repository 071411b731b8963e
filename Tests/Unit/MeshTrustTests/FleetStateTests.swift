// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
internal import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// A fleet change is an operator's signed change to a site's groups or to the centre's addresses
/// (seeds). Servers receive changes in any order, and must merge them into the same `FleetState`.
@Suite struct `Fleet changes` {
    private let mesh: TestMesh
    private let offers = Scope(namespace: "offers", audience: .group("north"))

    init() throws { mesh = try TestMesh() }

    private func sign(_ setting: FleetChange.Setting, at time: UInt64, key: SigningKey? = nil)
        -> FleetChange
    {
        FleetChange(setting, created: time, key: key ?? mesh.enrol, mesh: mesh.root.meshID)
    }

    /// A change that adds a site to the group "north", or removes it.
    private func north(_ isMember: Bool, site: String = "s1", at time: UInt64) -> FleetChange {
        sign(.membership(group: "north", site: site, isMember: isMember), at: time)
    }

    private func seeds(_ addresses: [String], at time: UInt64) -> FleetChange {
        sign(.seeds(addresses.compactMap { Address($0) }), at: time)
    }

    @Test func `merge to the same state in any order, with any replays`() {
        let changes = [
            north(true, at: 1), north(false, at: 2), north(true, site: "s2", at: 1),
            north(false, site: "s3", at: 5), north(true, site: "s3", at: 6),
            seeds(["a:1"], at: 3), seeds(["b:1"], at: 4), seeds(["c:1"], at: 4),
        ]
        let expected = FleetState(changes)
        #expect(
            ["s1", "s2", "s3"].map { expected.groups(of: $0)["north"] } == [false, true, true])
        #expect(expected.seedChange?.created == 4)
        var generator = SeededGenerator(seed: 1)
        for split in 0..<200 {
            let delivered = (changes + changes).shuffled(using: &generator)
            var state = FleetState(Array(delivered.prefix(split % 16)))
            state.merge(FleetState(Array(delivered.dropFirst(split % 16))))
            #expect(state == expected)
        }
    }

    @Test func `prefer a removal to an addition of the same time`() {
        for time: UInt64 in 0..<20 {
            let state = FleetState([north(true, at: time), north(false, at: time)])
            #expect(state.groups(of: "s1") == ["north": false])
        }
    }

    @Test func `grant one group to one site, and never the centre's privileges`() {
        let state = FleetState([north(true, at: 1)])
        let shop = state.withCurrentGroups(mesh.identity("a").certificate)
        // The verbs are read, write and govern. Governing means writing what only the centre may.
        #expect(Verb.allCases.map { shop.allows($0, offers) } == [true, true, false])
        #expect(!shop.allows(.read, Scope(namespace: "offers", audience: .group("south"))))
        #expect(
            !state.withCurrentGroups(mesh.identity("b", site: "s10").certificate).allows(
                .read, offers))
    }

    @Test func `remove a server from a group, but still accept its earlier writes`() {
        let grants = Grant.edge(site: "s1", groups: ["north"])
        let member = mesh.identity("a", grants: grants).certificate
        let plain = mesh.identity("b").certificate
        // `withCurrentGroups` gives a server's present groups. `withPastGroups` gives all it ever
        // had, and decides whether its records are accepted.
        var state = FleetState([north(false, at: 2)])
        #expect(!state.withCurrentGroups(member).allows(.read, offers))
        #expect(state.withPastGroups(member).allows(.write, offers))
        #expect(!state.withPastGroups(plain).allows(.write, offers))
        // An older addition arrives late. It loses to the removal, but validates past writes.
        state.insert(north(true, at: 1))
        #expect(!state.withCurrentGroups(plain).allows(.read, offers))
        #expect(state.withPastGroups(plain).allows(.write, offers))
        let centre = mesh.identity("c", central: true).certificate
        #expect(state.withCurrentGroups(centre).allows(.govern, offers))
    }

    @Test func `need a current enrol key or an allowlist entry`() throws {
        let setting = north(true, at: 1).setting
        for key in [mesh.identity("c", central: true).nodeKey, mesh.revoke] {
            #expect(throws: TrustError.unknownEnrolKey) {
                try FleetChange(decoding: sign(setting, at: 1, key: key).encoded, root: mesh.root)
            }
        }
        let (listed, late) = (north(true, at: 1), north(true, at: 2))
        let root = try mesh.rotated(
            enrol: [TestMesh.key(90, 1)],
            allowlist: [Allowlist.entry(of: listed.document.body, for: .fleet)])
        #expect(listed.isValid(under: root) && !late.isValid(under: root))
    }

    @Test func `hold 1 to 16 seeds of any length`() throws {
        // A host of 249 bytes, a colon and five digits make the longest address, 255 bytes.
        let longest = (0..<17).map { String(repeating: "h", count: 249) + ":\(10_000 + $0)" }
        let full = seeds(Array(longest.dropLast()), at: 1)
        #expect(try FleetChange(decoding: full.encoded, root: mesh.root) == full)
        for list in [longest, []] {
            #expect(throws: TrustError.self) {
                try FleetChange(decoding: seeds(list, at: 1).encoded, root: mesh.root)
            }
        }
    }

    /// A central server writes a removal, and then signs other commits with the same sequence
    /// number. The receiver must keep the removal even though its commit loses that fork.
    @Test func `survive a fork by the server that carried them`() async throws {
        let (identity, carrier) = (
            mesh.identity("a"), PeerWriter(mesh.identity("c", central: true))
        )
        func message(_ change: FleetChange, stamp: UInt64) throws -> CommitsMessage {
            let record = Record(
                kind: .put, stamp: HybridTime(stamp), key: try RecordKey("\(change.id)"),
                context: .empty, contentType: FleetChange.contentType, body: change.encoded)
            return carrier.message(FleetChange.scope, [record])
        }
        let (addition, removal) = (north(true, at: 1), north(false, at: 2))
        let store = try mesh.store(identity)
        try store.reader.certificates.add(carrier.identity.certificate)
        #expect(try await store.receive(try message(removal, stamp: 1)).stored == 1)
        // The lower hash wins a fork, so try enough commits for one to displace the removal.
        for stamp: UInt64 in 1...64 {
            _ = try await store.receive(carrier.fill(try message(addition, stamp: stamp).commits))
        }
        // The receiver writes the removal again in its own log, and still has it after a restart.
        Republisher(writer: store.writer).nextPass(now: Instant(nanoseconds: 0))?()
        store.writer.waitUntilIdle()
        let rewritten = try store.reader.get(RecordKey("\(removal.id)"), in: FleetChange.scope)
        #expect(rewritten?.versions.map(\.dot.author.node) == [identity.certificate.node])
        store.close()
        let state = try mesh.store(identity).reader.fleetConfig.state
        #expect(state.changes.count == 2 && state.groups(of: "s1") == ["north": false])
    }
}
