// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshMembership
import MeshTesting
import Testing

@testable import MeshEngine
@testable import MeshHealth

/// A connector links the mesh to an external system, and reports its status in replicated records.
/// The centre must not blame it for silence while those records cannot arrive, or in the first
/// minute after its site has reconnected.
@Suite struct `The centre's view of a site's connector` {
    private func server(
        _ site: String, state: Member.State = .alive, seconds: Int = 600,
        codes: [ServerReport.HealthCode] = []
    ) -> ServerFacts {
        let status = ObservedServer(
            name: "a", site: site, state: state, inStateFor: .seconds(seconds),
            lag: RecordLag(count: 0, age: .zero), healthCodes: codes,
            report: ServerReport.Content())
        return ServerFacts(id: TestMesh.bytes(1, site.utf8.first ?? 0), status: status)
    }

    private func issues(
        _ problem: HealthIssue.Code, at shop: ServerFacts, failingFor seconds: Int = 0
    ) -> [HealthIssue.Code] {
        var connector = ConnectorFacts(name: "s1/b/out", statusNamespace: "meshbridge")
        (connector.problems, connector.failingFor) = ([problem], .seconds(seconds))
        var facts = HealthFacts(thisServer: server("hq"))
        facts.thisServer.isCentral = true
        (facts.peers, facts.connectors) = ([shop], ["s1": [connector]])
        return Assessment(facts).connectorIssues["s1", default: []].map(\.code)
    }

    @Test func `counts silence only while the site's records arrive`() {
        #expect(issues(.connectorSilent, at: server("s1")) == [.connectorSilent])
        #expect(issues(.connectorSilent, at: server("s1", state: .away)).isEmpty)
        #expect(issues(.connectorSilent, at: server("s1", seconds: 59)).isEmpty)
        #expect(issues(.connectorSilent, at: server("s1", codes: [.unsent])).isEmpty)
    }

    @Test func `counts a failure after a minute`() {
        #expect(issues(.connectorFailing, at: server("s1"), failingFor: 59).isEmpty)
        #expect(issues(.connectorFailing, at: server("s1"), failingFor: 60) == [.connectorFailing])
    }
}
