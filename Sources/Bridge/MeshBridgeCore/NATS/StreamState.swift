// SPDX-License-Identifier: Apache-2.0

/// What a JetStream server reports about a stream. Times are nanoseconds on the server's clock.
package struct StreamState: Sendable {
    package var created: Int64 = 0
    package var first: UInt64 = 0  // The sequence number of the oldest stored message.
    package var firstTime: Int64 = 0
    package var last: UInt64 = 0
    package var replicas: Int64 = 1
    package var subjects: [String] = []
    /// Whether a full stream refuses new messages instead of dropping old ones.
    package var refusesWhenFull = false
    /// Whether an acknowledgement can remove a message, as in a work queue.
    package var removesConsumed = false

    package init() {}

    /// Whether the stream was recreated after it had reached `sequence` at `time`. The creation
    /// time alone is not trusted, because a false positive would publish every event again.
    package func replacesStream(at sequence: UInt64, time: Int64) -> Bool {
        created > time && first <= sequence && firstTime > time
    }

    /// How many messages after `position` are gone; zero if other consumers may have taken them.
    package func dropped(after position: UInt64, filter: String?) -> UInt64 {
        let readsAll = filter.map { $0 == ">" || subjects == [$0] } ?? true
        guard readsAll || !removesConsumed, first > position else { return 0 }
        return first - position - 1
    }
}
