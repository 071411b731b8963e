// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
internal import MeshStore
import MeshTesting
import MeshTrust
import Testing

@Suite struct `Successive changes` {
    private let mesh: TestMesh

    init() throws { mesh = try TestMesh() }

    private func sign(_ setting: FleetChange.Setting, at time: UInt64, after heads: [FleetChange]?)
        -> FleetChange
    {
        FleetChange(
            setting, replacing: heads, created: time, key: mesh.enrol, mesh: mesh.root.meshID)
    }

    private func declare(
        _ value: String, for subject: Declaration.Subject = .fleet, at time: UInt64,
        after heads: [FleetChange] = []
    ) -> FleetChange {
        sign(
            .declaration(Declaration(topic: "t", subject: subject, values: ["k": value])), at: time,
            after: heads)
    }

    private func succession(_ changes: [FleetChange]) -> Succession<FleetChange> {
        FleetState(changes).succession(of: changes[0].setting)
    }

    @Test func `conflict until one names the heads of both branches`() {
        let first = declare("0", at: 1)
        let left = declare("left", at: 2, after: [first])
        let right = declare("right", at: 3, after: [first])
        let further = declare("further", at: 4, after: [right])
        #expect(succession([first]).admits(right))
        #expect(!succession([first, left]).admits(right))
        let all: [FleetChange] = [further, left, first, right]
        #expect(succession(all).heads == [further, left])
        #expect(succession(all).isContested)
        #expect(all.allSatisfy(succession(all).admits))
        #expect(!succession(all).admits(declare("x", at: 5, after: [further])))
        let remedy = declare("x", at: 5, after: [further, left])
        #expect(succession(all).admits(remedy))
        #expect(succession(all + [remedy]).heads == [remedy])
    }

    @Test func `do not conflict if they agree, or if a link of the chain is missing`() {
        let first = declare("0", at: 1)
        let same = declare("0", at: 2)
        #expect(succession([first]).admits(same))
        #expect(!succession([first, same]).isContested)
        let third = declare("2", at: 3, after: [declare("1", at: 2, after: [first])])
        #expect(succession([first, third]).heads == [third])
    }

    @Test func `settle more heads than one change can name`() {
        var all: [FleetChange] = (1...12).map { declare("\($0)", at: $0) }
        for time: UInt64 in [20, 21] {
            #expect(succession(all).isContested)
            let remedy = declare("x", at: time, after: succession(all).heads)
            #expect(succession(all).admits(remedy))
            all.append(remedy)
        }
        #expect(!succession(all).isContested)
    }

    @Test func `of seeds conflict through their claims, which set nothing`() {
        let claims: [FleetChange] = [
            sign(.seeds(["a:1"]), at: 1, after: []), sign(.seeds(["b:1"]), at: 2, after: []),
        ]
        let changes: [FleetChange] = claims.map { sign($0.setting, at: $0.created, after: nil) }
        #expect(FleetState(claims).seeds.isEmpty)
        #expect(FleetState(changes).contested.isEmpty)
        var state = FleetState(claims + changes)
        #expect(state == FleetState(changes + claims))
        #expect(state.contested == [.seeds])
        #expect(state.seedChange == changes[1])
        state.insert(sign(.seeds(["c:1"]), at: 3, after: nil))
        #expect(state.contested.isEmpty)
    }

    @Test func `give a server the value of its narrowest subject`() {
        var state = FleetState([declare("other", for: .site("s2"), at: 1)])
        let subjects: [Declaration.Subject] = [
            .fleet, .group("a"), .group("b"), .site("s1"), .server(site: "s1", node: "n"),
        ]
        for subject in subjects {
            state.insert(declare("\(subject)", for: subject, at: 1))
            #expect(
                state.effective("t", site: "s1", node: "n", groups: ["b", "a"]) == [
                    "k": "\(subject)"
                ])
        }
    }

    @Test func `hold the largest declaration with the most predecessors`() throws {
        let heads: [FleetChange] = (1...8).map { declare("", at: $0) }
        // The topic, the subject, the count, the key and the value's length take 8 bytes.
        let value = String(repeating: "v", count: Declaration.byteCountMax - 8)
        let largest = declare(value, at: 9, after: heads)
        #expect(largest.declaration?.problem == nil)
        #expect(largest.encoded.count <= FleetChange.byteCountMax)
        #expect(try FleetChange(decoding: largest.encoded, root: mesh.root) == largest)
        let larger = declare(value + "v", at: 9)
        #expect(larger.declaration?.problem != nil)
        #expect(throws: TrustError.self) {
            try FleetChange(decoding: larger.encoded, root: mesh.root)
        }
    }

    @Test func `keep declarations out of the logs that older servers read`() async throws {
        let identity = mesh.identity("a")
        let store = try mesh.store(identity)
        let request = try store.reader.fleetConfig.request(for: declare("v", at: 1))
        await #expect(throws: StoreError.self) {
            try await store.writer.write(
                WriteRequest(scope: FleetChange.scope, writes: request.first.writes))
        }
        _ = try await store.writer.write(request)
        store.close()
        #expect(
            try mesh.store(identity).reader.fleetConfig.state.declared("t", for: .fleet) == [
                "k": "v"
            ])
    }
}
