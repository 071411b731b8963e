// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshCore

/// An entry in the journal of a sink's change feed position: a full snapshot, or one update.
package struct Checkpoint: Codable, Sendable {
    package var snapshot: FeedProgress?
    package var update: FeedProgressUpdate?
    /// In JetStream: the stream's last sequence number when this was written.
    package var sequence: UInt64?
    /// In JetStream: the ids of events already published beyond this position; nil if unchanged.
    package var ahead: [String]?

    package init(sequence: UInt64? = nil, ahead: [String]? = nil) {
        self.sequence = sequence
        self.ahead = ahead
    }

    package func apply(to progress: inout FeedProgress) {
        if let snapshot { progress = snapshot }
        if let update { progress.advance(by: update) }
    }
}

/// Encodes a feed position of any size incrementally, for storage that has only small records.
///
/// A journal is a snapshot followed by updates, each split into parts. A checkpoint counts only if
/// all of its parts exist, so every prefix of a journal gives a consistent, earlier position.
package struct JournalWriter: Sendable {
    package static let partBytesMax = 48 << 10
    /// The bytes charged to `budget` for each part, which bounds the number of parts in a journal.
    private static let partOverhead = 1 << 10

    private let minimumBytes: Int
    /// How many more bytes of updates may be written before the next snapshot is due.
    private var budget = 0

    /// - Parameter minimumBytes: the smallest budget for updates between two snapshots.
    package init(minimumBytes: Int) { self.minimumBytes = minimumBytes }

    /// Whether the next checkpoint starts a new journal.
    package var needsSnapshot: Bool { budget <= 0 }

    /// Makes the next checkpoint a snapshot. Call this if earlier parts may not have been stored.
    package mutating func restart() { budget = 0 }

    /// Encodes `update`, or `progress` if a snapshot is due, with the other members of `base`.
    package mutating func parts(
        for update: FeedProgressUpdate?, of progress: FeedProgress, base: Checkpoint = Checkpoint()
    ) throws -> [[UInt8]] {
        var checkpoint = base
        if needsSnapshot { checkpoint.snapshot = progress } else { checkpoint.update = update }
        let bytes = Array(try JSONEncoder().encode(checkpoint))
        let chunks = bytes.chunks(of: Self.partBytesMax)
        budget =
            needsSnapshot
            ? max(bytes.count, minimumBytes)
            : budget - bytes.count - chunks.count * Self.partOverhead
        return chunks.enumerated().map { Array("\($0)/\(chunks.count)\n".utf8) + $1 }
    }
}

/// Reassembles the checkpoints of a `JournalWriter`.
package struct JournalReader: Sendable {
    private var bytes: [UInt8] = []
    private var nextIndex = 0

    package init() {}

    /// Returns the checkpoint that this part completes. An unfinished one is dropped when the
    /// first part of another arrives.
    package mutating func add(_ part: some Collection<UInt8>) throws -> Checkpoint? {
        let head = part.prefix { $0 != UInt8(ascii: "\n") }
        let numbers = String(decoding: head, as: UTF8.self).split(separator: "/").map { Int($0) }
        guard numbers.count == 2, let index = numbers[0], let count = numbers[1] else {
            throw BridgeError("the stored progress is corrupt")
        }
        if index == 0 { (bytes, nextIndex) = ([], 0) }
        guard index == nextIndex else { return nil }
        bytes += part.dropFirst(head.count + 1)
        nextIndex += 1
        guard nextIndex == count else { return nil }
        defer { (bytes, nextIndex) = ([], 0) }
        do { return try JSONDecoder().decode(Checkpoint.self, from: Data(bytes)) } catch {
            throw BridgeError("the stored progress is corrupt")
        }
    }
}
