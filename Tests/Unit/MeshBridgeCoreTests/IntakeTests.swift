// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import Testing

/// Tests `IntakeQueue`, which stores each message from a broker as a record or, if it is refused,
/// as a dead letter. After ten dead letters in a row it pauses. The tests play the caller's part.
@Suite struct IntakeTests {
    /// Returns a queue of messages whose topics are their keys. Those ending in `?` are refused.
    private func makeQueue(_ topics: [String], batches: Bool = false) -> IntakeQueue {
        var intake = IntakeQueue(holdsRows: batches)
        let messages = topics.enumerated().map { Message(topic: $1, body: Array("\($0)".utf8)) }
        intake.load(messages) { message throws(BridgeError) in
            if message.topic.hasSuffix("?") { throw BridgeError("unmapped") }
            return MappedWrite(namespace: "n", site: nil, key: message.topic, effect: .delete)
        }
        return intake
    }

    /// The positions of the writes that may share a request.
    private func groups(_ intake: inout IntakeQueue) -> [[Int]] {
        guard case .write(let groups)? = intake.next() else { return [] }
        return groups.map { $0.map(\.position) }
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

    @Test(arguments: [false, true])
    func `each key's messages become durable once and in order`(isConcurrent: Bool) {
        let topics = ["a", "b", "a", "c", "b", "a", "c", "b"]
        // Try every subset of refused messages, as a bit mask. A message's body is its position.
        for refused in 0..<(1 << topics.count) {
            var (intake, durable) = (makeQueue(topics), [Int]())
            while let step = intake.next() {
                switch step {
                case .write(let groups):
                    #expect(groups.allSatisfy { $0.count == 1 })
                    // After a refusal, only the requests of other keys can still be in flight.
                    var stopped: Set<String> = []
                    for (position, write) in groups.joined() {
                        if isConcurrent ? stopped.contains(write.key) : !stopped.isEmpty {
                            continue
                        }
                        let isRefused = refused & (1 << position) != 0
                        intake.record(isRefused ? .refused("no") : .written, at: position)
                        if isRefused { stopped.insert(write.key) } else { durable.append(position) }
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

    @Test func `rows are grouped past a refused row`() {
        var intake = makeQueue(["a", "b", "c?", "d"], batches: true)
        let positions: [[Int]] = groups(&intake)
        #expect(positions == [[0, 1, 3]])
    }

    @Test func `the rows of a failed request are retried together, and with no others`() {
        var intake = makeQueue((0..<9).map { "k\($0)" }, batches: true)
        intake.recordFailure(at: [0, 1, 2])
        intake.record(.written, at: 3)
        intake.recordFailure(at: [4, 5])
        let first: [[Int]] = groups(&intake)
        #expect(first == [[0, 1, 2], [4, 5], [6, 7, 8]])
        // The retry is refused and halved, and its first half fails.
        intake.recordFailure(at: [0])
        let second: [[Int]] = groups(&intake)
        #expect(second == [[0], [1, 2], [4, 5], [6, 7, 8]])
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
