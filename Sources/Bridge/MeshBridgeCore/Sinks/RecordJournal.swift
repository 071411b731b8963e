// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Stores the journal of a sink's feed position (a snapshot and its updates) as mesh records.
///
/// Journals alternate between the keys `a/N` and `b/N`, so a new snapshot never overwrites the last
/// complete one and no tombstones pile up. Each value starts with `GENERATION-NONCE`, the name of
/// its journal, so that loading can skip records left by an earlier journal or by a second writer.
package struct RecordJournal: Sendable {
    /// The readable prefix of the journal under `a/` or `b/`.
    private struct Side {
        var name: ArraySlice<UInt8> = []
        var count = 0
        var reader = JournalReader()
        var progress: FeedProgress?

        var generation: UInt32 {
            UInt32(String(decoding: name.prefix { $0 != UInt8(ascii: "-") }, as: UTF8.self)) ?? 0
        }
    }

    private var loaded: [String: Side] = [:]
    private var writer = JournalWriter(minimumBytes: 8 << 10)
    /// The number of the last journal whose snapshot was stored.
    private var generation: UInt32 = 0
    private var isSnapshotPending = false
    private var name = ""
    private var count = 0

    package init() {}

    /// Reads a stored record. Call this in key order, with keys relative to the journal's prefix.
    package mutating func load(key: String, value: [UInt8]) throws {
        let sideName = String(key.prefix(1))
        let name = value.prefix { $0 != UInt8(ascii: " ") }
        var side = loaded.removeValue(forKey: sideName) ?? Side(name: name)
        defer { loaded[sideName] = side }
        guard Int(key.dropFirst(2)) == side.count, name == side.name else { return }
        side.count += 1
        guard let checkpoint = try side.reader.add(value.dropFirst(name.count + 1)) else { return }
        var progress = side.progress.take() ?? FeedProgress()
        checkpoint.apply(to: &progress)
        side.progress = progress
    }

    /// Ends loading, and returns the newest complete progress.
    package mutating func finishLoading() -> FeedProgress {
        let newest = loaded.values.filter { $0.progress != nil }
            .max { $0.generation < $1.generation }
        loaded = [:]
        generation = newest?.generation ?? 0
        return newest?.progress ?? FeedProgress()
    }

    /// The records that store an update. Report the outcome with `finishWriting`.
    ///
    /// - Parameter nonce: random, without spaces.
    package mutating func records(
        for update: FeedProgressUpdate, of progress: FeedProgress, nonce: String
    ) throws -> [(key: String, value: [UInt8])] {
        isSnapshotPending = writer.needsSnapshot
        let current = isSnapshotPending ? generation &+ 1 : generation
        if isSnapshotPending { (name, count) = ("\(current)-\(nonce) ", 0) }
        return try writer.parts(for: update, of: progress).map { part in
            defer { count += 1 }
            let side = current.isMultiple(of: 2) ? "a" : "b"
            let zeros = String(repeating: "0", count: max(0, 8 - String(count).count))
            return ("\(side)/\(zeros)\(count)", Array(name.utf8) + part)
        }
    }

    package mutating func finishWriting(succeeded: Bool) {
        if !succeeded { writer.restart() } else if isSnapshotPending { generation &+= 1 }
    }
}
