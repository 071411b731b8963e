// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshBridgeCore
import Testing

private func status(of instance: String) -> ConnectorStatus {
    var status = ConnectorStatus(bridge: "shop", connector: "out", direction: .sink, type: "mqtt")
    (status.instance, status.process, status.state) = (instance, instance, .running)
    return status
}

/// Processes with the same bridge name share two status records: the primary for the active process
/// and the secondary for a standby. Two active processes must be reported as duplicates.
///
/// A process reports every 15 seconds, and `phase` starts the second process at each point of that
/// cycle. A process counts as dead after 45 silent seconds, so the tests wait for 47.
@Suite struct StatusClaimTests {
    /// Simulates bridge processes that each read and write the shared status records once a second.
    private struct Site {
        var primary: ConnectorStatus?
        var secondary: ConnectorStatus?
        var claims: [String: StatusClaim] = [:]
        var sawDuplicate: Set<String> = []
        var primaryWriters: [String] = []
        var second: UInt64 = 0

        mutating func run(_ roles: KeyValuePairs<String, ConnectorCondition.Role>, seconds: Int) {
            (sawDuplicate, primaryWriters) = ([], [])
            for _ in 0..<seconds {
                second += 1
                for (name, role) in roles { step(name, as: role) }
            }
        }

        private mutating func step(_ name: String, as role: ConnectorCondition.Role) {
            var claim = claims[name] ?? StatusClaim(instance: name)
            defer { claims[name] = claim }
            claim.observe([primary, secondary].compactMap { $0 }, as: role, now: .seconds(second))
            if claim.duplicate != nil { sawDuplicate.insert(name) }
            if claim.shouldDeleteSecondary { secondary = nil }
            var own = status(of: name)
            (own.updatedMs, own.duplicate) = (second * 1000, claim.duplicate)
            if role != .active { own.state = role == .standby ? .standby : .retrying }
            guard let report = claim.report(own) else { return }
            claim.didWrite(report)
            if claim.slot == .primary {
                primary = report
                primaryWriters.append(name)
            } else {
                secondary = report
            }
        }
    }

    @Test(arguments: 1...16) func `a standby's takeover is not seen as a duplicate`(phase: Int) {
        var site = Site()
        site.run(["a": .active], seconds: phase)
        site.run(["b": .standby, "a": .active], seconds: 100)
        #expect(!site.primaryWriters.contains("b") && site.secondary?.instance == "b")
        site.run(["b": .active], seconds: 100)
        #expect(site.primary?.instance == "b" && site.secondary == nil && site.sawDuplicate.isEmpty)
    }

    @Test(arguments: 1...16) func `duplicates are reported until one is killed`(phase: Int) {
        var site = Site()
        site.run(["a": .active], seconds: phase)
        site.run(["a": .active, "b": .active], seconds: 5)
        #expect(site.sawDuplicate == ["a", "b"])
        site.run(["a": .active, "b": .active], seconds: 150)
        // Each writes only its ten periodic reports, instead of fighting over the record.
        #expect(site.primary?.duplicate != nil && site.primaryWriters.count <= 20)
        site.run(["a": .active], seconds: 47)
        #expect(site.primary?.instance == "a" && site.primary?.duplicate == nil)
    }

    @Test func `a process in a crash loop is not reported as a duplicate`() {
        var site = Site()
        for restart in 0..<10 {
            site.run(["\(restart)": restart % 3 == 0 ? .disconnected : .active], seconds: 2)
            #expect(site.sawDuplicate.isEmpty && site.primary?.instance == "\(restart)")
        }
    }

    @Test func `a disconnected second process uses the secondary record until it dies`() {
        var site = Site()
        site.run(["a": .active, "b": .disconnected], seconds: 100)
        #expect(site.primaryWriters.filter { $0 == "b" } == ["b"])
        #expect(site.sawDuplicate.isEmpty && site.secondary?.state == .retrying)
        site.run(["a": .active], seconds: 47)
        #expect(site.secondary == nil)
    }
}

/// Tests how a connector handles operators' requests. They stay stored and are read repeatedly, but
/// each must take effect only once. The runner is the task that moves the connector's data.
@Suite struct ConnectorConditionTests {
    @Test func `a pause is confirmed only once the runner has noticed it`() {
        var condition = ConnectorCondition(status(of: "a"))
        condition.role = .active
        let pause = ConnectorRequest(id: "1", action: .pause)
        condition.receive([pause])
        #expect(condition.status.answer(to: pause) == nil && condition.status.pausedBy == nil)
        let isPaused = condition.confirmOperatorPause()
        #expect(isPaused && condition.status.answer(to: pause) != nil)
    }

    @Test func `an old resume request does not end a later pause`() {
        var condition = ConnectorCondition(status(of: "a"))
        // The connector pauses itself twice, and reads the same request each time.
        for expected in [nil, "refusals"] {
            condition.selfPauseReason = "refusals"
            condition.receive([ConnectorRequest(id: "1", action: .resume)])
            #expect(condition.selfPauseReason == expected)
        }
    }

    @Test(arguments: ["seen", "later"])
    func `a skip applies once, and only to the event that the operator saw`(blocking: String) {
        var condition = ConnectorCondition(status(of: "a"))
        let skip = ConnectorRequest(id: "1", action: .skip, target: "seen")
        var taken: [Bool] = []
        for id in [blocking, "seen"] {
            condition.reported.blocking = ConnectorStatus.Blocking(id: id, subject: nil)
            condition.receive([skip])
            taken.append(condition.takeSkip())
        }
        #expect(taken == [blocking == "seen", false])
    }

    @Test func `acknowledging one data loss does not hide a later one`() {
        var condition = ConnectorCondition(status(of: "a"))
        condition.storedGap = ConnectorGap(id: "later", message: "lost", nowMs: 0, after: nil)
        let request = ConnectorRequest(id: "1", action: .acknowledge, target: "seen")
        condition.receive([request])
        #expect(condition.status.gap != nil)
        #expect(condition.status.answer(to: request)?.refusal != nil)
    }
}
