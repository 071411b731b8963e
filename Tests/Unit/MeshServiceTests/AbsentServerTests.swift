// SPDX-License-Identifier: Apache-2.0

import Foundation
@testable import Mesh
import MeshAPI
import MeshContent
import MeshTesting
import MeshTrust
import Testing

extension TestNode {
    /// Stores an entry as `fleet apply` does. One that is complete releases its names.
    fileprivate func record(
        _ names: [String], daysAgo: UInt64, after heads: [FleetChange], isComplete: Bool = false
    ) async throws -> [FleetChange] {
        try await advance(by: .milliseconds(1))
        let time: UInt64 = clock.wallMilliseconds - daysAgo * 86_400_000
        let revision: String = #"{"time_ms":\#(time),"is_complete":\#(isComplete)}"#
        let json: [UInt8] = Array(#"{"revision":\#(revision),"names":\#(names)}"#.utf8)
        let packed: [UInt8] = try #require(DeltaCodec.patch(from: [], to: json, limit: 2048))
        let values: [String: String] = [
            "id": "1", "size": "\(json.count)", "data": Data(packed).base64EncodedString(),
        ]
        let change = FleetChange(
            .declaration(Declaration(topic: "applied", subject: .fleet, values: values)),
            replacing: heads, created: clock.wallMilliseconds, key: mesh.enrol,
            mesh: mesh.root.meshID)
        _ = try await node.trust.fleetChanges.submit(change.encoded)
        return [change]
    }

    fileprivate func waitForAbsent(_ names: [String]) async throws {
        try await eventually("the centre names \(names)") {
            let view: PeersView = try await node.fleet.peers()
            return view.issues?.filter { $0.code == "not_joined" }.map(\.subject) == names
        }
    }
}

@Suite struct `A declared server that has never joined` {
    @Test func `is an issue after a week, until the file omits it`() async throws {
        try await TestNode.run { centre in
            let names = ["server hq/centre", "server york/a"]
            let first = try await centre.record(names, daysAgo: 7, after: [])
            let second = try await centre.record(["server hull/a"], daysAgo: 6, after: first)
            try await centre.waitForAbsent(["york/a"])
            let sites: [SiteView] = try await centre.node.fleet.sites().sites
            #expect(sites.map(\.site) == ["york", "hq"])
            #expect(sites.first?.state == .troubled)

            _ = try await centre.record(
                ["server york/a"], daysAgo: 0, after: second, isComplete: true)
            try await centre.waitForAbsent([])
        }
    }
}
