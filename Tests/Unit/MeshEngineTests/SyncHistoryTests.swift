// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication
import MeshTesting
import Testing

@testable import MeshEngine

private let menu: Scope = Scope("menu@all")!
private let start: Instant = Instant(nanoseconds: 0)

extension SyncHistory {
    @discardableResult
    fileprivate mutating func round(differing scopes: [Scope]) -> SyncReport? {
        var outcome = SyncSession.Outcome()
        outcome.differingScopes = scopes
        let previous: SyncReport? = beginRound(roundsMax: 32, now: start)
        return compared(.outcome(outcome), isInSync: scopes.isEmpty) ?? previous
    }

    fileprivate mutating func receive(_ range: ClosedRange<UInt64>, in scope: Scope = menu) {
        let message = CommitsMessage(
            scope: scope,
            author: Author(node: TestMesh.bytes(1, 1), generation: WriterGeneration(1)),
            after: range.lowerBound - 1,
            through: range.upperBound, commits: [])
        count(message, .received, records: range.count, bytes: 100)
    }

    fileprivate mutating func repair(_ range: ClosedRange<UInt64>) {
        round(differing: [menu])
        receive(range)
        round(differing: [])
    }

    fileprivate func repaired(after time: Duration = .zero) -> [UInt64] {
        repairs(now: start.advanced(by: time)).map(\.total.received)
    }
}

@Suite struct `The history of anti-entropy` {
    @Test func `reports the rounds of one repair together, without broadcasts`() throws {
        var history = SyncHistory()
        history.round(differing: [menu])
        history.receive(11...20)
        history.receive(1...5, in: try #require(Scope("other@all")))
        history.round(differing: [menu])
        history.receive(21...25)
        let report: SyncReport? = history.round(differing: [])
        #expect(report?.total.received == 15)
        #expect(report?.differences.flatMap(\.ranges).map(\.sequences) == [11...25])
    }

    @Test func `keeps a healing beside the latest repair, and beyond its link`() {
        var history = SyncHistory()
        history.repair(1...41)
        history.repair(42...42)
        history.repair(43...44)
        history.round(differing: [])
        _ = history.linkEnded()
        #expect(history.repaired() == [2, 41])
        #expect(history.repaired(after: SyncHistory.healingLifetime) == [2])
        history.repair(45...51)
        #expect(history.repaired() == [7])
    }

    @Test func `expects no further round once a busy link has had its limit`() {
        var history = SyncHistory()
        for round: UInt64 in 1...32 {
            history.round(differing: [menu])
            history.receive(round...round)
            #expect(history.isRepairing == (round < 32))
        }
    }

    @Test func `knows no result after a failed step or a lost link`() {
        var history = SyncHistory()
        history.round(differing: [menu])
        _ = history.compared(.failed, isInSync: false)
        #expect(history.finding == .unknown)
        history.round(differing: [])
        #expect(history.finding == .inSync)
        _ = history.linkEnded()
        #expect(history.finding == .unknown)
    }

    @Test func `limits its lists but not its totals`() throws {
        var history = SyncHistory()
        let scopes: [Scope] = (0..<100).compactMap { Scope("n\($0)@all") }
        history.round(differing: scopes)
        for scope in scopes {
            for index: UInt64 in 1...10 { history.receive(2 * index...2 * index, in: scope) }
        }
        let report: SyncReport = try #require(history.latest)
        #expect(report.total.received == 1000)
        #expect(report.omittedScopes == 84)
        #expect(report.differences.map(\.ranges.count) == Array(repeating: 4, count: 16))
        #expect(report.differences.allSatisfy { $0.omitsRanges })
    }
}
