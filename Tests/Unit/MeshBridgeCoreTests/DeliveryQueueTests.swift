// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshBridgeCore
import Testing

/// Runs a queue against a model target in simulated time. An event's id is its number.
private struct Model {
    var queue = DeliveryQueue()
    var window = SendWindow.onePerScope
    var scopes = 1
    var now = Duration.zero
    var sendCount = 0
    var confirmed: [Int] = []
    var deadLetters: Set<Int> = []

    mutating func load(_ numbers: Range<Int>) {
        let events = numbers.map {
            FeedEvent(type: .change, id: "\($0)", scope: "s\($0 % scopes)", namespace: "n")
        }
        queue.load(events.map { Delivery($0) })
    }

    /// Returns whether the batch was done in time. A nil response loses the connection.
    @discardableResult
    mutating func run(seconds: Int, target: (Int, Duration) -> DeliveryOutcome?) -> Bool {
        let end = now + .seconds(seconds)
        while now < end {
            switch queue.step(at: now) {
            case .done:
                deadLetters.subtract(queue.deliveredDeadLetters.map { Int($0.id)! })
                return true
            case .halted: now = end
            case .wait(let delay): now = min(now + delay, end)
            case .storeLetter(let delivery, _):
                deadLetters.insert(Int(delivery.id)!)
                queue.didStoreLetter()
            case .send: send(to: target)
            }
        }
        return false
    }

    private mutating func send(to target: (Int, Duration) -> DeliveryOutcome?) {
        let numbers = queue.beginSend(window).map { Int($0.id)! }
        var report = SendReport(count: numbers.count)
        sendCount += numbers.count
        for (position, number) in numbers.enumerated() {
            guard let outcome = target(number, now) else { break }
            report.outcomes[position] = outcome
            if outcome == .confirmed { confirmed.append(number) }
            if case .deferred = outcome, window == .batch { break }
        }
        now += .milliseconds(1)
        queue.finishSend(report, at: now, jitter: 0.5)
    }
}

/// Tests a sink's retry logic against a target that confirms, defers or refuses each event. A
/// refused event becomes a dead letter, but ten refusals in a row pause the queue, because the
/// fault is then probably in the settings. Order must be kept within each scope.
@Suite struct DeliveryQueueTests {
    private static let windows: [SendWindow] = [.batch, .onePerScope]

    @Test func `every event is confirmed once and in order, or is a dead letter`() {
        for seed in UInt64(0)..<100 {
            var state = seed
            // A linear congruential generator makes each seed reproducible.
            func random(_ bound: Int) -> Int {
                state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
                return Int(state >> 33) % bound
            }
            var model = Model(window: Self.windows[random(2)], scopes: 1 + random(4))
            // Of 200 events, up to five runs are invalid. Some are long enough to cause a pause.
            let bad = Set((0..<random(6)).flatMap { _ in (random(200)..<200).prefix(random(25)) })
            var next = 0
            while next < 200 {
                let batch = (next..<200).prefix(1 + random(60))
                model.load(batch)
                next = batch.upperBound
                for _ in 0..<20 {
                    let isDone = model.run(seconds: 600) { number, _ in
                        // 10% of the attempts lose the connection, and 20% are deferred.
                        switch random(10) {
                        case 0: nil
                        case 1, 2: .deferred("full")
                        default: bad.contains(number) ? .refused("bad") : .confirmed
                        }
                    }
                    if isDone { break }
                    model.queue.resume()
                }
            }
            #expect(model.deadLetters == bad, "seed \(seed)")
            for scope in 0..<model.scopes {
                let expected = (0..<200).filter { $0 % model.scopes == scope && !bad.contains($0) }
                let arrived = model.confirmed.filter { $0 % model.scopes == scope }
                #expect(arrived == expected, "seed \(seed)")
            }
        }
    }

    @Test func `a slow consumer is neither starved nor flooded`() {
        for window in Self.windows {
            for rate in [1, 20, 500] {
                var (model, backlog, last) = (Model(window: window), 0.0, Duration.zero)
                model.load(0..<1000)
                // The target buffers 20 events and consumes `rate` per second. Allow 10% more time.
                model.run(seconds: 1100 / rate + 1) { _, now in
                    backlog = max(0, backlog - (now - last) / .seconds(1) * Double(rate))
                    last = now
                    guard backlog < 20 else { return .deferred("full") }
                    backlog += 1
                    return .confirmed
                }
                #expect(model.confirmed == Array(0..<1000), "\(window) at \(rate)/s")
                #expect(model.sendCount < 5000, "\(window) at \(rate)/s")
            }
        }
    }

    @Test func `a target's retry delay is respected, up to an hour`() {
        for (requested, waited) in [(120, 120), (1_000_000, 3600)] {
            var model = Model()
            model.load(0..<1)
            model.run(seconds: 5000) { _, now in
                now == .zero ? .deferred("busy", retryAfter: .seconds(requested)) : .confirmed
            }
            #expect(Int(model.now / .seconds(1)) == waited && model.sendCount == 2)
        }
    }

    @Test func `an outage clears the reason for an earlier deferral`() {
        var model = Model()
        model.load(0..<1)
        model.run(seconds: 1) { _, _ in .deferred("busy") }
        #expect(model.queue.deferral?.reason == "busy")
        model.run(seconds: 20) { _, _ in nil }
        #expect(model.queue.deferral == nil)
    }

    @Test func `after a wrong secret is fixed, all refused events arrive in order`() {
        for window in Self.windows {
            var model = Model(window: window)
            for batch in [0..<1, 1..<4, 4..<200] {
                model.load(batch)
                model.run(seconds: 3600) { _, _ in .refused("bad signature") }
            }
            // The first two batches ended before the tenth refusal, so they became dead letters.
            #expect(model.queue.pauseReason != nil && model.deadLetters.count == 4)
            // The secret is fixed. A paused queue tries again within 300 seconds.
            model.run(seconds: 310) { _, _ in .confirmed }
            #expect(model.confirmed == Array(0..<200))
            #expect(model.queue.pauseReason == nil && model.deadLetters.isEmpty)
        }
    }

    @Test func `a paused queue gets past invalid events without an operator`() {
        var model = Model()
        model.load(0..<40)
        model.run(seconds: 600) { number, _ in number < 30 ? .refused("bad") : .confirmed }
        #expect(model.deadLetters == Set(0..<30) && model.confirmed == Array(30..<40))
    }

    @Test func `resuming too early makes only ten dead letters and pauses again`() {
        var model = Model()
        model.load(0..<100)
        model.run(seconds: 1) { _, _ in .refused("bad") }
        model.queue.resume()
        model.run(seconds: 1) { _, _ in .refused("bad") }
        #expect(model.deadLetters == Set(0..<10) && model.queue.pauseReason != nil)
    }

    @Test func `a halt lasts until an operator ends it`() {
        var model = Model()
        model.load(0..<3)
        model.run(seconds: 100_000) { _, _ in .halted("gone") }
        #expect(model.sendCount == 1 && model.queue.pauseReason == "gone")
        let (blocking, now) = (model.queue.blocking!, model.now)
        model.queue.skip(blocking, at: now)
        model.run(seconds: 1) { _, _ in .confirmed }
        #expect(model.deadLetters == [0] && model.confirmed == [1, 2])
    }

    @Test func `a log entry is not delivered if the same batch retracts it`() {
        func event(_ type: FeedEvent.Kind, sequence: UInt64) -> FeedEvent {
            var event = FeedEvent(type: type, id: "\(type)\(sequence)", scope: "s", namespace: "n")
            (event.author, event.life, event.sequence) = ("a", "1", sequence)
            return event
        }
        // A retraction withdraws the entries after its sequence number, so only entry 2 is dropped.
        // The field `life` is the author's writer generation.
        var planner = DeliveryPlanner(skippedOrigins: [])
        let deliveries = planner.deliveries(for: [
            event(.change, sequence: 1), event(.change, sequence: 2),
            event(.retraction, sequence: 1),
        ])
        #expect(deliveries.map(\.id) == ["change1", "retraction1"])
    }
}
