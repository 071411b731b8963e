// SPDX-License-Identifier: Apache-2.0

internal import MeshStore

/// An element of the change feed.
public enum MeshChange: Sendable {
    /// A key has this value now, or was deleted.
    case record(MeshRecord)
    /// All changes so far have been delivered. The cursor resumes the feed on any server of the
    /// site; changes after it may be delivered twice.
    case checkpoint(String)
}

/// A change feed for one consumer. It ends when the task is cancelled or the node stops.
///
/// Changes are read as they are consumed, so a slow consumer needs no memory and misses nothing.
public struct MeshChanges: AsyncSequence, Sendable {
    let readers: Readers
    let reader: ChangeReader
    let subscription: ChangeSubscription?

    /// Reads the feed.
    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate let readers: Readers
        fileprivate var reader: ChangeReader
        fileprivate let subscription: ChangeSubscription?
        fileprivate var wakes: AsyncStream<Void>.Iterator?
        fileprivate var buffered: ArraySlice<MeshRecord> = []
        fileprivate var isCaughtUp = false
        fileprivate var owesCheckpoint = true

        /// Returns the next change or checkpoint.
        public mutating func next(
            isolation actor: isolated (any Actor)?
        ) async throws(MeshError) -> MeshChange? {
            while !Task.isCancelled {
                if let record = buffered.popFirst() {
                    owesCheckpoint = true
                    return .record(record)
                }
                if isCaughtUp {
                    guard let subscription, await wakes?.next(isolation: actor) != nil else {
                        return nil
                    }
                    reader.skipUnrelated(to: subscription)
                    // The caller may try again after an error, and must then skip nothing.
                    isCaughtUp = false
                }
                let (advanced, step) = try await readers.perform { [reader] in
                    var copy = reader
                    let step = try copy.next()
                    return (copy, step)
                }
                reader = advanced
                switch step {
                case .changes(let records): (buffered, isCaughtUp) = (records[...], false)
                case .caughtUp(let cursor):
                    isCaughtUp = true
                    guard owesCheckpoint else { continue }
                    owesCheckpoint = false
                    return .checkpoint(cursor.text)
                }
            }
            return nil
        }
    }

    /// Starts reading. Call this once.
    public func makeAsyncIterator() -> AsyncIterator {
        AsyncIterator(
            readers: readers, reader: reader, subscription: subscription,
            wakes: subscription?.wakes.makeAsyncIterator())
    }
}
