// SPDX-License-Identifier: Apache-2.0

import MeshBasics
import MeshTableIO

/// Finds the rows of a file that repeat a key, with at most a 64th of the keys in memory.
///
/// It compares 64-bit hashes: among ten million keys, two collide once in about 400,000 files.
/// The hashes are partitioned into temporary files, which are then read one at a time.
struct KeyCount {
    /// A row that has the key of an earlier one. Rows are numbered from 0 as they are added.
    struct Repeat: Equatable {
        let row: Int
        let line: Int
        let earlierLine: Int
    }

    /// The repeats of one kind.
    struct Tally {
        private(set) var count: Int = 0
        private(set) var first: Repeat?

        fileprivate mutating func add(_ found: Repeat) {
            count += 1
            if found.row < first?.row ?? .max { first = found }
        }
    }

    struct Repeats {
        var all: Tally = Tally()
        /// The rows whose value differs from that of the previous row with their key.
        var changed: Tally = Tally()
    }

    private struct Entry: BitwiseCopyable {
        let key: Int
        let value: Int
        let row: Int
        let line: Int
    }

    private static let partCount: Int = 64
    private static let bufferedEntriesMax: Int = 2048

    private var buffers: [[Entry]] = Array(repeating: [], count: partCount)
    private var files: [Int: SystemFile] = [:]
    private var rowCount: Int = 0
    private var failure: (any Error)?

    mutating func add(_ key: [UInt8], value: [UInt8]?, line: Int) {
        guard failure == nil else { return }
        let entry = Entry(
            key: Self.hash(key), value: value.map(Self.hash) ?? 0, row: rowCount, line: line)
        let part: Int = entry.key & (Self.partCount - 1)
        buffers[part].append(entry)
        rowCount += 1
        guard buffers[part].count >= Self.bufferedEntriesMax else { return }
        do { try spill(part) } catch { failure = error }
    }

    func repeats() throws -> Repeats {
        if let failure { throw failure }
        var repeats = Repeats()
        for part in 0..<Self.partCount {
            var latest: [Int: Entry] = [:]
            try forEachEntry(in: part) { later in
                guard let earlier = latest.updateValue(later, forKey: later.key) else { return }
                let found = Repeat(row: later.row, line: later.line, earlierLine: earlier.line)
                repeats.all.add(found)
                if later.value != earlier.value { repeats.changed.add(found) }
            }
        }
        return repeats
    }

    /// Hashes the bytes in one call, whereas `Array` would hash them one by one.
    static func hash(_ bytes: [UInt8]) -> Int {
        var hasher = Hasher()
        bytes.withUnsafeBytes { hasher.combine(bytes: $0) }
        return hasher.finalize()
    }

    private mutating func spill(_ part: Int) throws {
        let file: SystemFile = try files[part] ?? .scratch()
        files[part] = file
        try buffers[part].withUnsafeBytes { try file.write(Array($0)) }
        buffers[part].removeAll(keepingCapacity: true)
    }

    /// Visits a partition in the order of its rows.
    private func forEachEntry(in part: Int, _ visit: (Entry) -> Void) throws {
        let size: Int = MemoryLayout<Entry>.stride
        var offset: Int = 0
        while let block = try files[part]?.read(upTo: size * Self.bufferedEntriesMax, at: offset),
            !block.isEmpty
        {
            block.withUnsafeBytes { raw in
                for index in 0..<raw.count / size {
                    visit(raw.loadUnaligned(fromByteOffset: size * index, as: Entry.self))
                }
            }
            offset += block.count
        }
        for entry in buffers[part] { visit(entry) }
    }
}
