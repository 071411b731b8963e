// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// The logs that are queued behind a file transfer to one peer. Their new commits are not pushed,
/// but read from the store as the link has capacity.
///
/// A file can take hours to cross a link. Anti-entropy rounds therefore do not wait for these logs,
/// and keep repairing the others. Each round corrects `Entry.after`. The logs are sent in turn.
struct DeferredLogs {
    struct Entry {
        let log: LogName
        /// The sequence number through which the log has been sent.
        var after: UInt64
        /// Whether the log is in the middle of a file's chunks, which `ChunkPacer` rate-limits.
        var isPaced: Bool
    }

    private static let countMax: Int = 256

    private var entries: [Entry] = []
    /// `hasGrown` says that a commit may have come too late for the store's snapshot.
    private var reading: (entry: Entry, hasGrown: Bool)?

    var isEmpty: Bool { entries.isEmpty }
    var isReading: Bool { reading != nil }

    func contains(_ log: LogName) -> Bool { index(of: log) != nil }

    /// Notes that a log has more to send. A log that is already queued keeps the lower position.
    ///
    /// - Returns: false if there is no room, which leaves the log to anti-entropy.
    mutating func add(_ entry: Entry) -> Bool {
        if let index = index(of: entry.log) {
            entries[index].after = min(entries[index].after, entry.after)
            if reading?.entry.log == entry.log { reading?.hasGrown = true }
            return true
        }
        guard entries.count < Self.countMax else { return false }
        entries.append(entry)
        return true
    }

    mutating func add(contentsOf others: DeferredLogs) {
        for entry in others.entries { _ = add(entry) }
    }

    /// Resumes a log at the peer's position as anti-entropy found it; false if it is not queued.
    mutating func reposition(_ log: LogName, after: UInt64) -> Bool {
        guard let index = index(of: log) else { return false }
        entries[index].after = after
        return true
    }

    mutating func removeAll(where isRefused: (Scope) -> Bool) {
        entries.removeAll { isRefused($0.log.scope) }
    }

    /// Begins a read of the first log that may be sent now.
    mutating func next(where hasCredit: (Entry) -> Bool) -> StreamRequest? {
        guard reading == nil, let entry = entries.first(where: hasCredit) else { return nil }
        reading = (entry, false)
        return .tail(entry.log.scope, entry.log.author, after: entry.after)
    }

    /// - Returns: the messages to send, which are none if the position has changed meanwhile.
    mutating func didRead(_ messages: [CommitsMessage], hasMore: Bool) -> [CommitsMessage] {
        defer { reading = nil }
        guard let read = reading, let index = index(of: read.entry.log),
            entries[index].after == read.entry.after
        else { return [] }
        var entry: Entry = entries.remove(at: index)
        if let lastRead = messages.last(where: \.advancesLog) {
            (entry.after, entry.isPaced) = (lastRead.through, lastRead.hasFileChunk)
        }
        if hasMore || read.hasGrown { entries.append(entry) }
        return messages
    }

    private func index(of log: LogName) -> Int? { entries.firstIndex { $0.log == log } }
}
