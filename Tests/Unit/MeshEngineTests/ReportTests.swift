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

    private func bytes(
        _ counter: UInt64 = 1, _ change: (inout ServerReport.Content) -> Void = { _ in }
    ) -> [UInt8] {
        var content = ServerReport.Content()
        content.known = [orders: 10, menu: 3]
        change(&content)
        return ServerReport(
            key: neighbour.nodeKey, mesh: Bench.mesh,
            version: .init(incarnation: 1, counter: counter), content
        ).encoded
    }

    private func said(_ bytes: [UInt8], age: UInt32 = 0) -> [UInt8] {
        LinkMessage.report(age: age, bytes).encoded
    }

    private func reports(_ effects: [Effect]) -> [(LinkID, ServerReport)] {
        effects.sent.compactMap { id, message in
            guard case .report(_, let bytes) = message else { return nil }
            return (try? ServerReport(decoding: bytes)).map { (id, $0) }
        }
    }

    private func holdings(_ known: [Scope: UInt64]) -> Input {
        var holdings = Holdings()
        holdings.known = known
        return .holdingsCounted(holdings)
    }

    private func standing(_ bench: Bench) -> ServerStanding {
        let node = neighbour.certificate.node
        return ServerStanding(
            name: "b", site: "s1", bench.engine.membership.member(node),
            bench.engine.allExchanges[node], peer: nil, reports: bench.engine.reports, node: node,
            now: bench.now)
    }

    @Test func `are forwarded once to the centre, and not to other sites`() {
        var bench = Bench(own)
        let (near, _) = bench.link(neighbour.certificate, dialled: true)
        let (far, _) = bench.link(centre, dialled: true)
        _ = bench.link(mesh.identity("c", site: "s2").certificate, dialled: true, host: "k")
        let first = reports(bench.give(.message(near, said(bytes()))))
        #expect(first.map(\.0) == [far])
        #expect(reports(bench.give(.message(far, said(bytes())))).isEmpty)
    }

    @Test func `are rejected if forged, and the third forgery closes the link`() {
        var bench = Bench(own)
        let (near, _) = bench.link(neighbour.certificate, dialled: true)
        var forged = bytes()
        forged[45] ^= 1
        for _ in 0..<2 {
            #expect(bench.give(.message(near, said(forged))).closed.isEmpty)
        }
        #expect(bench.engine.reports.all.isEmpty)
        #expect(bench.engine.counters[.reportForged] == 2)
        #expect(bench.give(.message(near, said(forged))).closed == [near])
    }

    @Test func `are sent at once on a fault, and rarely while nothing changes`() {
        var bench = Bench(own)
        let (_, _) = bench.link(centre, dialled: true)
        #expect(reports(bench.give(holdings([menu: 1]))).count == 1)
        var count = 0
        for _ in 0..<12 {
            _ = bench.wait(5)
            count += reports(bench.give(holdings([menu: 1]))).count
        }
        #expect(count == 2)
        _ = bench.wait(5)
        var full = Holdings()
        full.isDiskFull = true
        let told = reports(bench.give(.holdingsCounted(full)))
        #expect(told.first?.1.content.troubles == [.diskFull])
    }

    @Test func `wait for the first assessment, and are sent early only if issue codes change`() {
        func issues(_ detail: UInt8) -> Input {
            let details = [UInt8](repeating: detail, count: ReportedIssue.byteCountMax - 5)
            return .maintenance(.issues([ReportedIssue(code: "x", subject: "", details: details)]))
        }
        var bench = Bench(own)
        let (_, _) = bench.link(centre, dialled: true)
        _ = bench.give(.maintenance(.issuesPending))
        let many = (0..<99).map { (Scope(namespace: "n\($0)", audience: .all), UInt64(1)) }
        #expect(reports(bench.give(holdings(Dictionary(uniqueKeysWithValues: many)))).isEmpty)
        #expect(reports(bench.give(issues(1))).map(\.1.content.issues.count) == [1])
        #expect(reports(bench.give(.maintenance(.issues([])))).isEmpty)
        #expect(reports(bench.wait(5)).map(\.1.content.issues.count) == [0])
        #expect(reports(bench.give(issues(1)) + bench.wait(5)).count == 1)
        #expect(reports(bench.give(issues(2))).isEmpty)
    }

    @Test func `name a stalled disk although the store never answers, and stay fresh`() {
        var bench = Bench(own)
        let (_, _) = bench.link(centre, dialled: true)
        _ = bench.give(holdings([menu: 1]))
        var host = HostState()
        host.diskCondition = .stalled
        _ = bench.give(.host(host))
        let first = reports(bench.wait(3)).map { $0.1.content }
        #expect(first.map(\.troubles) == [[.diskStalled]] && first.first?.known == [menu: 1])
        _ = bench.wait(200)
        let age = bench.engine.reports.own.map { bench.now.since($0.at) }
        #expect(age.map { $0 < ReportTuning.freshness } == true)
        _ = bench.give(.host(HostState()))
        _ = bench.wait(3)
        #expect(bench.engine.reports.own?.report.content.troubles == [])
    }

    @Test
    func `give a server's lag without the records in transit, and become stale`() {
        var bench = Bench(own)
        let (near, _) = bench.link(centre, dialled: true)
        _ = bench.give(
            .certificate(near, neighbour.certificate))
        _ = bench.give(holdings([orders: 14, menu: 3]))
        _ = bench.wait(6)
        _ = bench.give(holdings([orders: 500, menu: 3]))
        #expect(standing(bench).lack == nil)
        _ = bench.give(.message(near, said(bytes(), age: 2000)))
        #expect(bench.engine.reports.all.values.first?.lacked == 4)
        #expect(standing(bench).reportAge == .seconds(2))
        _ = bench.wait(100)
        #expect(standing(bench).troubles.isEmpty)
        #expect(bench.engine.reports.all.values.first?.isFresh(now: bench.now) == false)
    }

    @Test func `list a duplicate of their server while its beacons arrive`() {
        var bench = Bench(own)
        let (_, _) = bench.link(centre, dialled: true)
        _ = bench.give(.duplicateBeaconReceived)
        #expect(reports(bench.give(holdings([:]))).first?.1.content.troubles == [.copied])
        _ = bench.wait(61)
        #expect(reports(bench.give(holdings([:]))).first?.1.content.troubles == [])
    }

    @Test func `are preceded by one immediate beacon when a duplicate is detected`() {
        var bench = Bench(own)
        func sendsBeacon() -> Bool {
            bench.wait(0.2).contains { if case .beacon = $0 { true } else { false } }
        }
        _ = bench.wait(60)
        while !sendsBeacon() {}
        _ = bench.give(.duplicateBeaconReceived)
        #expect(sendsBeacon())
        _ = bench.give(.duplicateBeaconReceived)
        #expect(!sendsBeacon())
    }

    @Test func `continue from their latest version after a restore from a snapshot`() throws {
        let identity = mesh.identity("a", site: "s1")
        var old = Bench(identity.certificate, key: identity.nodeKey)
        let (id, _) = old.link(centre, dialled: true)
        let first = try #require(reports(old.give(holdings([menu: 1]))).first?.1)
        let later = ServerReport(
            key: identity.nodeKey, mesh: Bench.mesh,
            version: .init(incarnation: first.version.incarnation, counter: 900), first.content)
        _ = old.give(.message(id, said(later.encoded)))
        _ = old.wait(31)
        let next = try #require(reports(old.give(holdings([menu: 1]))).first?.1)
        #expect(next.version > later.version)
    }

    @Test func `that are outdated make the receiver send their author the newer one`() {
        var bench = Bench(own)
        let (near, _) = bench.link(neighbour.certificate, dialled: true)
        _ = bench.give(.message(near, said(bytes(7))))
        let answer = reports(bench.give(.message(near, said(bytes(2)))))
        #expect(answer.map(\.0) == [near])
        #expect(answer.first?.1.version.counter == 7)
    }

    @Test func `override the lag from a link that ended earlier`() throws {
        var bench = Bench(own)
        let (direct, _) = bench.link(neighbour.certificate, dialled: false)
        bench.finish(try bench.beginRound(on: direct), on: direct, peerLacks: 0)
        _ = bench.give(.linkDown(direct, reason: .transport("closed")))
        _ = bench.give(.committed([try mesh.message(own, in: orders)]))
        _ = bench.give(holdings([orders: 10, menu: 3]))
        _ = bench.wait(60)
        #expect(standing(bench).lack?.count == 1)
        let (relay, _) = bench.link(centre, dialled: true)
        _ = bench.give(.message(relay, said(bytes())))
        #expect(standing(bench).state == .away && standing(bench).lack?.count == 0)
    }

    @Test func `are restored with their age after the receiver restarts`() {
        var bench = Bench(own)
        let known = KnownNode(neighbour.certificate, report: (bytes(), .seconds(7200)))
        _ = bench.give(.known([known]))
        #expect(standing(bench).inStateFor == .seconds(7200))
        _ = bench.give(holdings([orders: 60, menu: 3]))
        #expect(standing(bench).lack == Lack(count: 50, age: .seconds(7200)))
    }
}
