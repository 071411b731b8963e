// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshRules

/// A persistent priority queue of expiry timers, in the server's local key-value store.
///
/// A timer has two deadlines: one in the server's uptime, and one in wall-clock time. Each has an
/// index, ordered by time. The first byte of an entry's name gives its kind:
///
/// - 0: the `Progress`, which changes in the same transaction as the timers.
/// - 1, then the hash of a record key: that key's timer.
/// - 2 or 3, then a big-endian time and a timer's `ID`: an index entry. Its value is unused.
struct ExpiryQueue {
    /// The name of a timer's entry.
    typealias ID = [UInt8]
    typealias Update = (old: ExpiryTimer?, new: ExpiryTimer?)

    struct Corruption: Error, CustomStringConvertible {
        let description: String = "the expiry timers are corrupt, and start again"
    }

    struct Progress: Equatable {
        /// How long this server has run, in milliseconds, summed over its restarts.
        var totalUptime: UInt64 = 0
        /// The timers reflect the change feed up to here.
        var position: FeedPosition = .beginning
        /// Identifies the feed to which `position` belongs. A rebuild starts a new one.
        var feedEpoch: [UInt8] = []
    }

    private enum Index: UInt8, CaseIterable {
        case uptime = 2
        case wallClock = 3

        func time(of timer: ExpiryTimer?) -> UInt64? {
            self == .uptime ? timer?.nextCheck : timer?.wallDeadline
        }
        func now(_ time: ExpiryTime) -> UInt64? {
            self == .uptime ? time.totalUptime : time.wallClock
        }

        func name(_ id: ID, at time: UInt64) -> [UInt8] {
            [rawValue] + withUnsafeBytes(of: time.bigEndian) { [UInt8]($0) } + id
        }
    }

    static let pageSize: Int = 256
    private static let progressName: [UInt8] = [0]
    private static let timerPrefix: [UInt8] = [1]
    private static let checksumLength: Int = 8

    private let localState: any LocalStateStore
    /// A lower bound of the times in each index. It is empty only if there are no timers.
    private var earliestTimes: [Index: UInt64] = [:]

    init(_ localState: any LocalStateStore) { self.localState = localState }

    static func id(of name: KeyName) -> ID {
        var writer = WireWriter()
        writer.scope(name.scope)
        writer.append(name.key.utf8)
        return timerPrefix + Blake2b.hash(writer.bytes).array.prefix(16)
    }

    /// No timer needs a check before this uptime. It is nil if there are no timers.
    var nextCheck: UInt64? { earliestTimes[.uptime] }

    func mayHaveDueTimers(at time: ExpiryTime) -> Bool {
        earliestTimes.contains { index, first in index.now(time).map { first <= $0 } ?? false }
    }

    mutating func open() throws -> Progress {
        guard let row = try localState.all(.expiry, named: [Self.progressName]).first else {
            try removeAll()
            return Progress()
        }
        for index in Index.allCases { earliestTimes[index] = try firstPage(of: index).first?.time }
        var reader = WireReader(try Self.verified(row.value))
        let (uptime, feedEpoch, text) = (try reader.u64(), try reader.short(), try reader.short())
        guard let position = FeedPosition(String(decoding: text, as: UTF8.self)) else {
            throw Corruption()
        }
        return Progress(totalUptime: uptime, position: position, feedEpoch: feedEpoch)
    }

    /// The progress sorts first and is deleted first. If it is missing, `open` resumes the removal.
    mutating func removeAll() throws {
        while case let page = try localState.page(.expiry, from: Self.progressName, limit: 4096),
            !page.isEmpty
        {
            try localState.update(.expiry, removing: page.map(\.name), putting: [])
        }
        earliestTimes = [:]
    }

    func timers(_ ids: [ID]) throws -> [ID: ExpiryTimer] {
        guard !ids.isEmpty, !earliestTimes.isEmpty else { return [:] }
        var timers: [ID: ExpiryTimer] = [:]
        for (id, value) in try localState.all(.expiry, named: ids) {
            timers[id] = try ExpiryTimer(decoding: Self.verified(value))
        }
        return timers
    }

    /// Returns a page of the timers whose time has come. They stay until they are updated.
    mutating func dueTimers(at time: ExpiryTime) throws -> [ID: ExpiryTimer] {
        for index in Index.allCases {
            guard let now = index.now(time), (earliestTimes[index] ?? .max) <= now else { continue }
            let entries: [(time: UInt64, id: ID)] = try firstPage(of: index)
            earliestTimes[index] = entries.first?.time
            let due: [(time: UInt64, id: ID)] = entries.filter { $0.time <= now }
            let timersByID: [ID: ExpiryTimer] = try timers(due.map(\.id))
            guard due.allSatisfy({ index.time(of: timersByID[$0.id]) == $0.time }) else {
                throw Corruption()
            }
            if !timersByID.isEmpty { return timersByID }
        }
        return [:]
    }

    mutating func commit(_ updates: [ID: Update], progress: Progress) throws {
        var writer = WireWriter()
        writer.u64(progress.totalUptime)
        writer.short(progress.feedEpoch)
        writer.short(progress.position.description.utf8)
        var written: [(name: [UInt8], value: [UInt8])] = [
            (Self.progressName, Self.withChecksum(writer.bytes))
        ]
        var removed: [[UInt8]] = []
        for (id, (old, new)) in updates {
            if let new {
                written.append((id, Self.withChecksum(new.encoded)))
            } else {
                removed.append(id)
            }
            for index in Index.allCases where index.time(of: old) != index.time(of: new) {
                if let time = index.time(of: old) { removed.append(index.name(id, at: time)) }
                guard let time = index.time(of: new) else { continue }
                written.append((index.name(id, at: time), [0]))
                earliestTimes[index] = min(earliestTimes[index] ?? time, time)
            }
        }
        try localState.update(.expiry, removing: removed, putting: written)
    }

    private func firstPage(of index: Index) throws -> [(time: UInt64, id: ID)] {
        let rows = try localState.page(.expiry, from: [index.rawValue], limit: Self.pageSize)
        return rows.map(\.name).filter { $0.first == index.rawValue }.map { name in
            let time = UInt64(littleEndianBytes: name.dropFirst().prefix(8).reversed())
            return (time, Array(name.dropFirst(9)))
        }
    }

    /// The store does not checksum these entries, and a flipped bit must not expire a key early.
    private static func withChecksum(_ bytes: [UInt8]) -> [UInt8] {
        bytes + Blake2b.hash(bytes).array.prefix(checksumLength)
    }

    private static func verified(_ value: [UInt8]) throws -> [UInt8] {
        let bytes: [UInt8] = Array(value.dropLast(checksumLength))
        guard withChecksum(bytes) == value else { throw Corruption() }
        return bytes
    }
}
