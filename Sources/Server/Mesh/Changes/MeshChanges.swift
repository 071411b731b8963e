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
    let readers: ReaderPool
    let reader: ChangeReader

    /// Reads the feed.
    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate let readers: ReaderPool
        fileprivate var reader: ChangeReader
        fileprivate var buffered: ArraySlice<MeshChange> = []
        fileprivate var isCaughtUp = false

        /// Returns the next change or checkpoint.
        public mutating func next(
            isolation actor: isolated (any Actor)?
        ) async throws(MeshError) -> MeshChange? {
            while !Task.isCancelled {
                if let change = buffered.popFirst() { return change }
                if isCaughtUp {
                    guard await reader.connection.wait() else { return nil }
                    // The caller may try again after an error, and must then skip nothing.
                    isCaughtUp = false
                }
                let (advanced, page) = try await readers.perform { [reader] in
                    var copy = reader
                    let page = try copy.next()
                    return (copy, page)
                }
                reader = advanced
                buffered = page.changes[...]
                isCaughtUp = page.isCaughtUp
            }
            return nil
        }
    }

    /// Starts reading. Call this once.
    public func makeAsyncIterator() -> AsyncIterator {
        AsyncIterator(readers: readers, reader: reader)
    }
}
