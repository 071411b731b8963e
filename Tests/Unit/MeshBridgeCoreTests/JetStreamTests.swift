// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshBridgeCore
import Testing

/// Tests the logic of the NATS connectors without a server. To keep order in a stream that can fill
/// up, a sink chains its messages: each names the id of the previous one as a condition.
@Suite struct JetStreamTests {
    /// JetStream's error 10077 means that the stream could not store the message.
    private let full = StreamResponse.failed(code: 10_077, reason: "full")

    /// Returns the ordering state for a stream that refuses new messages when it is full.
    private func limited(replicas: Int64) -> StreamOrdering {
        var (ordering, stream) = (StreamOrdering(), StreamState())
        (stream.refusesWhenFull, stream.replicas) = (true, replicas)
        ordering.update(stream)
        return ordering
    }

    @Test func `a duplicate or an error is not read as stored`() {
        func read(_ text: String) -> StreamResponse? {
            Array(text.utf8).withUnsafeBytes { StreamResponse($0) }
        }
        #expect(read(#"{"stream":"S", "seq":7}"#) == .stored(sequence: 7))
        #expect(read(#"{"stream":"S","domain":"d","seq":7}"#) == .stored(sequence: 7))
        #expect(read(#"{"stream":"S","seq":0,"duplicate": true}"#) == .duplicate(sequence: 0))
        #expect(
            read(#"{"error":{"err_code":1},"seq":0}"#) == .failed(code: 1, reason: "NATS: error"))
        #expect(read("thanks") == nil)
    }

    @Test func `a last-id mismatch stops pipelining only after a stored message`() throws {
        var ordering = limited(replicas: 1)
        let broken = StreamResponse.failed(code: 10_070, reason: "wrong last id")
        for previous in [full, broken, .duplicate(sequence: 1)] {
            let outcome = try ordering.outcome(of: broken, after: previous, id: "a")
            #expect(outcome == nil && ordering.isChained)
        }
        // If the previous message was stored, another publisher must have broken the chain.
        _ = try ordering.outcome(of: broken, after: .stored(sequence: 2), id: "a")
        #expect(ordering.window == .onePerScope)
    }

    @Test func `a retry to a replicated stream gets a new id only after a refusal`() throws {
        var ordering = limited(replicas: 3)
        // A duplicate with sequence 0 means that the server knows the id but has stored nothing.
        let outcome = try ordering.outcome(of: .duplicate(sequence: 0), after: nil, id: "a")
        #expect(outcome != .confirmed)
        #expect(ordering.messageID(for: "a") == "a")
        _ = try ordering.outcome(of: full, after: nil, id: "a")
        // The suffix keeps the server from dropping the retry as a duplicate.
        #expect(ordering.messageID(for: "a") == "a~1")
        #expect(StreamOrdering.deliveryID(of: "a~1") == "a")
    }

    @Test func `messages that other consumers may have taken do not count as lost`() {
        var stream = StreamState()
        // This work queue starts at message 10, so a reader at 5 has missed 6 to 9.
        (stream.first, stream.subjects, stream.removesConsumed) = (10, ["a.>"], true)
        #expect(stream.dropped(after: 5, filter: "a.>") == 4)
        #expect(stream.dropped(after: 9, filter: nil) == 0)
        #expect(stream.dropped(after: 5, filter: "a.b") == 0)
    }

    @Test(arguments: ["a.{key}", "a.x{key}y.{site}", "a.{key}.{key}"], ["k", "a.*.>/%41", "grün"])
    func `a key is recovered from its subject`(template: String, key: String) throws {
        let route = try Route(template, syntax: .dotted)
        var event = FeedEvent(type: .change, id: "1", scope: "n@all", namespace: "n")
        event.key = key
        let subject = route.destination(of: event)
        #expect(route.key(in: subject, scopeOf: event) == key)
        #expect(route.key(in: "b" + subject, scopeOf: event) == nil)
    }
}
