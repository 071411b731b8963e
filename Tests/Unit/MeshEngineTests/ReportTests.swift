// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshLink
import MeshMembership
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshEngine

/// Each server floods a signed report of its health and record counts, from which others estimate
/// its lag. The tests drive the engine of `own`, and play its store, a neighbour and the centre.
@Suite struct `Server health reports` {
    private let mesh: TestMesh
    private let own: Certificate
    private let neighbour: DataDirectory.Identity
    private let centre: Certificate
    private let orders = Scope("orders@site/s1")!
    private let menu = Scope("menu@all")!

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("a", site: "s1").certificate
        neighbour = mesh.identity("b", site: "s1")
        centre = mesh.identity("centre", site: "hq", central: true).certificate
    }

    /// An encoded report of the neighbour, which has 10 orders and 3 menu records.
    private func bytes(
        _ counter: UInt64 = 1, _ change: (inout ServerReport.Content) -> Void = { _ in }
    ) -> [UInt8] {
        var content = ServerReport.Content()
        content.recordCounts = [orders: 10, menu: 3]
        change(&content)
        return ServerReport(
            key: neighbour.nodeKey, mesh: EngineHarness.mesh,
            version: .init(incarnation: 1, counter: counter), content
        ).encoded
    }

    private func reportMessage(_ bytes: [UInt8], age: UInt32 = 0) -> [UInt8] {
        LinkMessage.report(age: age, bytes).encoded
    }

    private func reports(_ effects: [Effect]) -> [(LinkID, ServerReport)] {
        effects.sent.compactMap { id, message in
            guard case .report(_, let bytes) = message else { return nil }
            return (try? ServerReport(decoding: bytes)).map { (id, $0) }
        }
    }

    private func counted(_ known: [Scope: UInt64]) -> Input {
        var counts = StoreCounts()
        counts.records = known
        return .storeCounted(counts)
    }

    private func status(
        _ harness: EngineHarness, delivered: [Scope: UInt64]? = nil
    ) -> ObservedServer {
        let node = neighbour.certificate.node
        return ObservedServer(
            name: "b", site: "s1", harness.engine.membership.member(node),
            harness.engine.syncStates[node], peer: nil, reports: harness.engine.reports, node: node,
            delivered: delivered, now: harness.now)
    }

    /// One record in each of 120 namespaces, except the last by name.
    private func manyScopes(last: UInt64?) -> [Scope: UInt64] {
        var counts: [Scope: UInt64] = [:]
        for number in 100..<219 { counts[Scope(namespace: "n\(number)", audience: .all)] = 1 }
        counts[Scope(namespace: "n219", audience: .all)] = last
        return counts
    }

    /// What a server of the site reports when it has just started with these counts.
    private func reported(_ counts: [Scope: UInt64]) throws -> ServerReport.Content {
        var harness = EngineHarness(own)
        _ = harness.link(centre, dialled: true)
        return try #require(reports(harness.step(counted(counts))).first?.1.content)
    }

    /// A server with these counts, which has received this report from its linked neighbour.
    private func observer(of content: ServerReport.Content, with counts: [Scope: UInt64])
        -> EngineHarness
    {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(neighbour.certificate, dialled: true)
        _ = harness.step(counted(counts))
        _ = harness.step(.message(id, reportMessage(bytes { $0 = content })))
        return harness
    }

    @Test(arguments: [(nil, 8000), (2000, 6000), (8000, 0)] as [(UInt64?, UInt64)])
    func `give the lag in a scope that they have no room for`(held: UInt64?, lag: UInt64) throws {
        let content = try reported(manyScopes(last: held))
        #expect(content.recordCounts[Scope(namespace: "n219", audience: .all)] == nil)
        let harness = observer(of: content, with: manyScopes(last: 8000))
        #expect(harness.engine.reports.all.values.first?.lag == lag)
    }

    @Test func `show a server its own lag in a scope that they have no room for`() throws {
        let content = try reported(manyScopes(last: 8000))
        // Earlier releases would wait for the records of a made-up scope of the audience all.
        #expect(!content.recordCounts.keys.contains { $0.isBuiltIn && $0.audience == .all })
        var counts = manyScopes(last: 2000)
        let first = Scope(namespace: "n100", audience: .all)
        counts[first] = nil
        var harness = observer(of: content, with: counts)
        _ = harness.step(counted(counts))
        #expect(harness.engine.missing.mapValues(\.count) == [first: 1, .total(of: .all): 6000])
        _ = harness.step(counted(manyScopes(last: 8000)))
        #expect(harness.engine.missing.isEmpty)
    }

    @Test func `leave the lag unknown if they are truncated and have no totals`() throws {
        var content = ServerReport.Content()
        content.isComplete = false
        content.recordCounts = manyScopes(last: 1).filter { $0.key.namespace < "n157" }
        let harness = observer(of: content, with: manyScopes(last: 8000))
        #expect(try #require(harness.engine.reports.all.values.first).lag == nil)
    }

    @Test func `list the scope that changed last, and stay rare while nothing changes`() {
        var harness = EngineHarness(own)
        _ = harness.link(centre, dialled: true)
        _ = harness.step(counted(manyScopes(last: 1)))
        _ = harness.wait(10)
        let busy = reports(harness.step(counted(manyScopes(last: 2)))).first?.1.content
        #expect(busy?.recordCounts[Scope(namespace: "n219", audience: .all)] == 2)
        _ = harness.wait(20)
        #expect(reports(harness.step(counted(manyScopes(last: 2)))).isEmpty)
    }

    @Test(arguments: [10, 20], [10, 11] as [UInt64])
    func `show unsent records as unknown on higher counts, and as zero only on proof`(
        seconds: Int, arrived: UInt64
    ) throws {
        var content = ServerReport.Content()
        content.recordCounts = [orders: 10, menu: 3]
        content.unsent = PendingRecords(count: 4, age: .seconds(seconds))
        content.healthCodes = seconds > 15 ? [.unsent] : []
        var harness = EngineHarness(own)
        let (id, _) = harness.link(neighbour.certificate, dialled: false)
        _ = harness.step(.message(id, reportMessage(bytes { $0 = content }, age: 2000)))
        #expect(status(harness).unsent?.count == 4)
        #expect(status(harness, delivered: [orders: 9, menu: 3]).unsent?.count == 4)

        let inDoubt = status(harness, delivered: [orders: arrived, menu: 3])
        #expect(inDoubt.unsent == nil)
        #expect(inDoubt.healthCodes == content.healthCodes)

        harness.finish(try harness.beginRound(on: id), on: id, peerLacks: 0)
        let proven = status(harness, delivered: [orders: arrived, menu: 3])
        #expect(proven.unsent?.count == 0)
        #expect(proven.healthCodes.isEmpty)
    }

    @Test(arguments: [(0, 0), (100, nil)] as [(UInt32, UInt64?)])
    func `vouch for zero unsent records only while they are fresh`(age: UInt32, shown: UInt64?) {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(neighbour.certificate, dialled: false)
        let report: [UInt8] = bytes { $0.unsent = PendingRecords.zero }
        _ = harness.step(.message(id, reportMessage(report, age: age * 1000)))
        #expect(status(harness).report != nil)
        #expect(status(harness).unsent?.count == shown)
    }

    @Test(arguments: [(0, 0, 0), (7, 5, nil), (7, 15, 7)] as [(UInt64, Int, UInt64?)])
    func `never give a server that lacks records an own lag of zero`(
        count: UInt64, seconds: Int, shown: UInt64?
    ) {
        let observed = ObservedServer(
            own: "a", site: "s1", EngineHarness(own).engine.reports, unsent: nil,
            missing: PendingRecords(count: count, age: .seconds(seconds)))
        #expect(observed.lag?.count == shown)
    }

    @Test func `never give a lag of zero for a server that says it is behind`() {
        var content = ServerReport.Content()
        content.recordCounts = [menu: 3]
        #expect(status(observer(of: content, with: [menu: 3])).lag?.count == 0)
        content.healthCodes = [.behind]
        #expect(status(observer(of: content, with: [menu: 3])).lag == nil)
    }

    @Test func `are forwarded once to the centre, and not to other sites`() {
        var harness = EngineHarness(own)
        let (neighbourLink, _) = harness.link(neighbour.certificate, dialled: true)
        let (centreLink, _) = harness.link(centre, dialled: true)
        _ = harness.link(mesh.identity("c", site: "s2").certificate, dialled: true, host: "k")
        let forwardedReports = reports(
            harness.step(.message(neighbourLink, reportMessage(bytes()))))
        #expect(forwardedReports.map(\.0) == [centreLink])
        #expect(reports(harness.step(.message(centreLink, reportMessage(bytes())))).isEmpty)
    }

    @Test func `are rejected if forged, and the third forgery closes the link`() {
        var harness = EngineHarness(own)
        let (neighbourLink, _) = harness.link(neighbour.certificate, dialled: true)
        var forged = bytes()
        // This byte is part of the signed version counter.
        forged[45] ^= 1
        for _ in 0..<2 {
            #expect(harness.step(.message(neighbourLink, reportMessage(forged))).closed.isEmpty)
        }
        #expect(harness.engine.reports.all.isEmpty)
        #expect(harness.engine.counters[.reportForged] == 2)
        #expect(
            harness.step(.message(neighbourLink, reportMessage(forged))).closed == [neighbourLink])
    }

    @Test func `are sent at once on a fault, and rarely while nothing changes`() {
        var harness = EngineHarness(own)
        let (_, _) = harness.link(centre, dialled: true)
        #expect(reports(harness.step(counted([menu: 1]))).count == 1)
        var count = 0
        for _ in 0..<12 {
            _ = harness.wait(5)
            count += reports(harness.step(counted([menu: 1]))).count
        }
        // 60 seconds have passed, and an unchanged report is repeated every 30.
        #expect(count == 2)
        _ = harness.wait(5)
        var fullDiskCounts = StoreCounts()
        fullDiskCounts.isDiskFull = true
        let sent = reports(harness.step(.storeCounted(fullDiskCounts)))
        #expect(sent.first?.1.content.healthCodes == [.diskFull])
    }

    @Test func `wait for the first health check, and are sent early only if issue codes change`() {
        func issues(_ detail: UInt8) -> Input {
            // The largest issue that fits: the code takes 1 byte, and the length prefixes take 4.
            let details = [UInt8](repeating: detail, count: ReportedIssue.byteCountMax - 5)
            return .maintenance(.issues([ReportedIssue(code: "x", subject: "", details: details)]))
        }
        var harness = EngineHarness(own)
        let (_, _) = harness.link(centre, dialled: true)
        _ = harness.step(.maintenance(.issuesPending))
        let recordCounts = (0..<99).map { (Scope(namespace: "n\($0)", audience: .all), UInt64(1)) }
        #expect(
            reports(harness.step(counted(Dictionary(uniqueKeysWithValues: recordCounts)))).isEmpty)
        #expect(reports(harness.step(issues(1))).map(\.1.content.issues.count) == [1])
        // The issue ends just after a report was sent, so the next report follows a little later.
        #expect(reports(harness.step(.maintenance(.issues([])))).isEmpty)
        #expect(reports(harness.wait(5)).map(\.1.content.issues.count) == [0])
        #expect(reports(harness.step(issues(1)) + harness.wait(5)).count == 1)
        // Only the issue's details change, which does not justify an early report.
        #expect(reports(harness.step(issues(2))).isEmpty)
    }

    @Test func `name a stalled disk although the store never answers, and stay fresh`() {
        var harness = EngineHarness(own)
        let (_, _) = harness.link(centre, dialled: true)
        _ = harness.step(counted([menu: 1]))
        var host = HostState()
        host.diskCondition = .stalled
        _ = harness.step(.hostState(host))
        let first = reports(harness.wait(3)).map { $0.1.content }
        #expect(
            first.map(\.healthCodes) == [[.diskStalled]] && first.first?.recordCounts == [menu: 1])
        _ = harness.wait(200)
        let age = harness.engine.reports.own.map { harness.now.since($0.at) }
        #expect(age.map { $0 < ReportTuning.freshness } == true)
        _ = harness.step(.hostState(HostState()))
        _ = harness.wait(3)
        #expect(harness.engine.reports.own?.report.content.healthCodes == [])
    }

    @Test
    func `give a server's lag without the records in transit, and become stale`() {
        var harness = EngineHarness(own)
        let (centreLink, _) = harness.link(centre, dialled: true)
        _ = harness.step(
            .certificateVerified(centreLink, neighbour.certificate))
        _ = harness.step(counted([orders: 14, menu: 3]))
        _ = harness.wait(6)
        _ = harness.step(counted([orders: 500, menu: 3]))
        #expect(status(harness).lag == nil)
        _ = harness.step(.message(centreLink, reportMessage(bytes(), age: 2000)))
        // The reported 10 orders are compared with the 14 of six seconds ago, not with the 500.
        #expect(harness.engine.reports.all.values.first?.lag == 4)
        #expect(status(harness).reportAge == .seconds(2))
        _ = harness.wait(100)
        #expect(status(harness).healthCodes.isEmpty)
        #expect(harness.engine.reports.all.values.first?.isFresh(now: harness.now) == false)
    }

    /// A beacon is a server's announcement on the LAN. One that another process has sent under this
    /// server's node ID reveals that a copy of the server is running.
    @Test func `list a duplicate of their server while its beacons arrive`() {
        var harness = EngineHarness(own)
        let (_, _) = harness.link(centre, dialled: true)
        _ = harness.step(.cloneBeaconReceived)
        #expect(reports(harness.step(counted([:]))).first?.1.content.healthCodes == [.copied])
        _ = harness.wait(61)
        #expect(reports(harness.step(counted([:]))).first?.1.content.healthCodes == [])
    }

    @Test func `are preceded by one immediate beacon when a duplicate is detected`() {
        var harness = EngineHarness(own)
        func sendsBeacon() -> Bool {
            harness.wait(0.2).contains { if case .beacon = $0 { true } else { false } }
        }
        _ = harness.wait(60)
        while !sendsBeacon() {}
        _ = harness.step(.cloneBeaconReceived)
        #expect(sendsBeacon())
        _ = harness.step(.cloneBeaconReceived)
        #expect(!sendsBeacon())
    }

    @Test func `continue from their latest version after a restore from a snapshot`() throws {
        let identity = mesh.identity("a", site: "s1")
        var harness = EngineHarness(identity.certificate, key: identity.nodeKey)
        let (id, _) = harness.link(centre, dialled: true)
        let firstReport = try #require(reports(harness.step(counted([menu: 1]))).first?.1)
        let reportBeforeRestore = ServerReport(
            key: identity.nodeKey, mesh: EngineHarness.mesh,
            version: .init(incarnation: firstReport.version.incarnation, counter: 900),
            firstReport.content)
        _ = harness.step(.message(id, reportMessage(reportBeforeRestore.encoded)))
        _ = harness.wait(31)
        let nextReport = try #require(reports(harness.step(counted([menu: 1]))).first?.1)
        #expect(nextReport.version > reportBeforeRestore.version)
    }

    @Test func `that are outdated make the receiver send their author the newer one`() {
        var harness = EngineHarness(own)
        let (neighbourLink, _) = harness.link(neighbour.certificate, dialled: true)
        _ = harness.step(.message(neighbourLink, reportMessage(bytes(7))))
        let response = reports(harness.step(.message(neighbourLink, reportMessage(bytes(2)))))
        #expect(response.map(\.0) == [neighbourLink])
        #expect(response.first?.1.version.counter == 7)
    }

    @Test(arguments: [1, 2] as [UInt64])
    func `are dropped if they follow within a second, unless their server has restarted`(
        incarnation: UInt64
    ) {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(neighbour.certificate, dialled: true)
        _ = harness.step(.message(id, reportMessage(bytes { $0.healthCodes = [.diskFull] })))
        let healthy = ServerReport(
            key: neighbour.nodeKey, mesh: EngineHarness.mesh,
            version: .init(incarnation: incarnation, counter: 2), ServerReport.Content())
        _ = harness.step(.message(id, reportMessage(healthy.encoded)))
        #expect(status(harness).healthCodes.contains(.diskFull) == (incarnation == 1))
    }

    @Test func `override the lag from a link that ended earlier`() throws {
        var harness = EngineHarness(own)
        let (direct, _) = harness.link(neighbour.certificate, dialled: false)
        harness.finish(try harness.beginRound(on: direct), on: direct, peerLacks: 0)
        _ = harness.step(.linkDown(direct, reason: .transport("closed")))
        _ = harness.step(.committed([try mesh.message(own, in: orders)]))
        _ = harness.step(counted([orders: 10, menu: 3]))
        _ = harness.wait(60)
        #expect(status(harness).lag?.count == 1)
        let (relay, _) = harness.link(centre, dialled: true)
        _ = harness.step(.message(relay, reportMessage(bytes())))
        #expect(status(harness).state == .away && status(harness).lag?.count == 0)
    }

    @Test func `are restored with their age after the receiver restarts`() {
        var harness = EngineHarness(own)
        let known = KnownNode(neighbour.certificate, report: (bytes(), .seconds(7200)))
        _ = harness.step(.knownNodes([known]))
        #expect(status(harness).inStateFor == .seconds(7200))
        _ = harness.step(counted([orders: 60, menu: 3]))
        // This server has 60 orders, and the neighbour's restored report lists 10.
        #expect(status(harness).lag == RecordLag(count: 50, age: .seconds(7200)))
    }
}
