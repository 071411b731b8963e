// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import Testing

/// Tests how RabbitMQ's confirms are matched to messages. Tags number the messages from 1.
@Suite struct PublisherConfirmsTests {
    @Test func `a cumulative confirm preserves earlier rejections and returns`() {
        var confirms = PublisherConfirms()
        let ids = ["a", "b", "c", "d"]
        for id in ids { confirms.recordPublish(id) }
        confirms.recordConfirm(tag: 2, isMultiple: false, isPositive: false)
        confirms.recordReturn("c", reason: "NO_ROUTE")
        confirms.recordConfirm(tag: 3, isMultiple: true, isPositive: true)
        let responses = ids.map { confirms.takeResponse(to: $0) }
        #expect(responses == [.accepted, .rejected, .returned("NO_ROUTE"), nil])
        let remaining = ids.filter { confirms.contains($0) }
        #expect(remaining == ["d"])
        #expect(!confirms.isSettled)
    }
}

/// Tests how Kafka's delivery reports become outcomes of events. A nil outcome means that the event
/// is resent, and suspects are resent one at a time to find the invalid one.
@Suite struct ProduceRoundTests {
    private func outcomes(of round: ProduceRound, count: Int) -> [DeliveryOutcome?] {
        var report = SendReport(count: count)
        round.writeOutcomes(to: &report)
        return report.outcomes
    }

    @Test func `an event stays unconfirmed if an earlier one with its key failed`() {
        var round = ProduceRound()
        for (index, key) in ["a", "b", "a"].enumerated() {
            round.recordProduce(of: index, key: key)
            round.recordReport(of: index, failure: index == 0 ? .unavailable("timeout") : nil)
        }
        #expect(outcomes(of: round, count: 3) == [nil, .confirmed, nil])
        #expect(round.suspects.isEmpty)
    }

    @Test func `a deletion is confirmed only after its Kafka tombstone`() {
        var round = ProduceRound()
        for _ in 0..<2 { round.recordProduce(of: 0, key: "a") }
        round.recordReport(of: 0, failure: nil)
        #expect(outcomes(of: round, count: 1) == [nil])
        round.recordReport(of: 0, failure: nil)
        #expect(outcomes(of: round, count: 1) == [.confirmed])
    }

    @Test func `an invalid record is refused only if it was sent alone`() {
        var round = ProduceRound()
        round.recordProduce(of: 0, key: "a")
        round.recordReport(of: 0, failure: .invalid("bad"))
        #expect(outcomes(of: round, count: 1) == [.refused("bad")])
        round.recordProduce(of: 1, key: "b")
        round.recordReport(of: 1, failure: .invalid("bad"))
        #expect(outcomes(of: round, count: 2) == [nil, nil])
        #expect(round.suspects.sorted() == [0, 1])
    }
}
