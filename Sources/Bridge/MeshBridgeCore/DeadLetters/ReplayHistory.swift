// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI

/// Decides whether replaying a dead letter (a message that failed earlier) may overwrite a record.
///
/// A replay gives an old value a new timestamp. Without this history, the first replayed letter
/// would look like a newer write, and would block the later letters for the same record.
package struct ReplayHistory: Codable, Equatable, Sendable {
    /// A record's value or tombstone.
    package struct State: Sendable {
        let etag: String
        let writtenMs: UInt64

        package init(etag: String, writtenMs: UInt64) {
            (self.etag, self.writtenMs) = (etag, writtenMs)
        }
    }

    /// A conditional write. It is stored before it is sent, and repeated unchanged after a crash.
    package struct Attempt: Codable, Equatable, Sendable {
        let letter: String
        /// The ETag that the record must have, or nil if it must not exist.
        package let expected: String?
        package let requestKey: String
    }

    /// The ETag that the last successful replay left.
    private var result: String?
    private var attempt: Attempt?

    package init(result: String? = nil) { self.result = result }

    /// Returns the write to send, or nil if the record has changed since the letter arrived.
    ///
    /// - Parameter requestKey: an idempotency key that has never been used.
    package mutating func begin(
        _ entry: DeadLetterIndex.Entry, over state: State?, requestKey: String
    )
        -> Attempt?
    {
        guard entry.letter.superseded != true else { return nil }
        if let state, state.etag != result, state.writtenMs >= entry.storedMs {
            // Repeating an interrupted attempt is safe. If it wrote this state, the server
            // recognises its idempotency key. Otherwise its ETag condition fails.
            return attempt?.letter == entry.letter.id ? attempt : nil
        }
        attempt = Attempt(letter: entry.letter.id, expected: state?.etag, requestKey: requestKey)
        return attempt
    }
}
