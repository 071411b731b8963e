// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import Testing

/// Tests `IntakeQueue`, which stores each message from a broker as a record or, if it is refused,
/// as a dead letter. After ten dead letters in a row it pauses. The tests play the caller's part.
@Suite struct IntakeTests {
    /// Returns a queue of messages whose topics are their keys. Those ending in `?` are refused.
    private func makeQueue(_ topics: [String], concurrency: Int = 1, batches: Bool = false)
        -> IntakeQueue
    {
        var intake = IntakeQueue(
            plan: RequestPlan(concurrency: concurrency, batchesWrites: batches))
        let messages = topics.enumerated().map { Message(topic: $1, body: Array("\($0)".utf8)) }
        intake.load(messages) { message throws(BridgeError) in
            if message.topic.hasSuffix("?") { throw BridgeError("unmapped") }
            return MappedWrite(namespace: "n", site: nil, key: message.topic, effect: .delete)
        }
        return intake
    }

    /// Stores dead letters until the queue pauses or is empty, and returns their number.
    private func storeLetters(_ intake: inout IntakeQueue, areNew: Bool = true) -> Int {
        var count = 0
        while case .storeLetter? = intake.next() {
            intake.recordLetter(isNew: areNew)
            count += 1
        }
        return count
    }

    @Test(arguments: [1, 3])
    func `each key's messages become durable once and in order`(concurrency: Int) {
        let topics = ["a", "b", "a", "c", "b", "a", "c", "b"]
        // Try every subset of refused messages, as a bit mask. A message's body is its position.
        for refused in 0..<(1 << topics.count) {
            var (intake, durable) = (makeQueue(topics, concurrency: concurrency), [Int]())
            while let step = intake.next() {
                switch step {
                case .write(let queues):
                    for queue in queues.reversed() {
                        for (position, _) in queue.joined() {
                            let isRefused = refused & (1 << position) != 0
                            intake.record(isRefused ? .refused("no") : .written, at: position)
                            if isRefused { break }
                            durable.append(position)
                        }
                    }
                case .storeLetter(let message, _):
                    durable.append(Int(String(decoding: message.body ?? [], as: UTF8.self)) ?? -1)
                    intake.recordLetter(isNew: true)
                case .pause:
                    Issue.record("fewer than ten refusals paused the source")
                    return
                }
            }
            for key in Set(topics) {
                let expected: [Int] = topics.indices.filter { topics[$0] == key }
                #expect(durable.filter { topics[$0] == key } == expected)
            }
        }
    }

    @Test func `a paused queue allows ten dead letters after a resume, but otherwise only one`() {
        var intake = makeQueue(Array(repeating: "a?", count: 40))
        var counts = [storeLetters(&intake)]
        for wake in [IntakeQueue.WakeReason.timedOut, .skipped, .resumed] {
            intake.proceed(after: wake)
            counts.append(storeLetters(&intake))
        }
        #expect(counts == [10, 1, 1, 10])
    }

    @Test func `messages that are already dead letters do not cause a pause`() {
        var intake = makeQueue(Array(repeating: "a?", count: 40))
        let count = storeLetters(&intake, areNew: false)
        #expect(count == 40)
    }

    @Test func `rows are batched into requests past a refused row`() {
        var intake = makeQueue((0..<2500).map { "k\($0)" } + ["a?", "b"], batches: true)
        var sizes: [Int] = []
        if case .write(let queues)? = intake.next() { sizes = queues.joined().map(\.count) }
        #expect(sizes == [1000, 1000, 501])
    }

    @Test func `refused, skipped and omitted rows never pause a source`() {
        let unmapped: [String] = (0..<30).map { "k\($0)?" }
        var intake = makeQueue(unmapped + ["skipped", "omitted", "refused", "good"], batches: true)
        intake.record(.refused("schema"), at: 32)
        intake.omit { $0.key == "omitted" }
        intake.proceed(after: .skipped)
        #expect(intake.pending.map(\.write.key) == ["good"])
        intake.record(.written, at: 33)
        #expect(intake.blocking == nil)
        #expect(intake.refusedRows.map(\.message.topic) == unmapped + ["skipped", "refused"])
    }

    @Test func `a source needs write grants for its records and its dead letters`() throws {
        // A grant is NAMESPACE:RIGHT[:PREFIX]. Every right but "r" allows writing.
        try WriteGrants(["own:w", "prices:a:eu/"]).require(target: "prices", letters: "own")
        try WriteGrants(["*:w"]).require(target: nil, letters: "own")
        for grants in [["*:r", "own:w"], ["prices:w", "own:r"]] {
            for target in ["prices", nil] {
                #expect(throws: BridgeError.self) {
                    try WriteGrants(grants).require(target: target, letters: "own")
                }
            }
        }
    }
}
