// SPDX-License-Identifier: Apache-2.0

import MeshBasics

/// Finds the rows of a file that repeat a key, with at most a 64th of the rows in memory.
///
/// It compares 64-bit hashes: among ten million keys, two collide once in about 400,000 files.
/// The hashes are partitioned into temporary files, which are then sorted one at a time.
struct KeyCount {
    /// Rows are numbered from 0, in the order in which they were added.
    struct Repeats {
        var count: Int = 0
        /// The first row that has the key of an earlier one.
        var first: Int?
        /// The first such row with a different value.
        var firstChange: Int?
    }

    private struct Entry: BitwiseCopyable {
        let key: Int
        let value: Int
        let row: Int
    }

    private static let partCount: Int = 64
    private static let bufferedEntriesMax: Int = 2048

    private var buffers: [[Entry]] = Array(repeating: [], count: partCount)
    private var files: [Int: SystemFile] = [:]
    private var rowCount: Int = 0
    private var failure: (any Error)?

    mutating func add(_ key: [UInt8], valueHash: Int = 0) {
        guard failure == nil else { return }
        var hasher = Hasher()
        key.withUnsafeBytes { hasher.combine(bytes: $0) }
        let entry = Entry(key: hasher.finalize(), value: valueHash, row: rowCount)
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
            var entries: [Entry] = try spilled(part) + buffers[part]
            entries.sort { ($0.key, $0.row) < ($1.key, $1.row) }
            for (earlier, later) in zip(entries, entries.dropFirst()) where earlier.key == later.key
            {
                repeats.count += 1
                repeats.first = min(repeats.first ?? .max, later.row)
                if earlier.value != later.value {
                    repeats.firstChange = min(repeats.firstChange ?? .max, later.row)
                }
            }
        }
        return repeats
    }

    private mutating func spill(_ part: Int) throws {
        let file: SystemFile = try files[part] ?? .scratch()
        files[part] = file
        try buffers[part].withUnsafeBytes { try file.write(Array($0)) }
        buffers[part].removeAll(keepingCapacity: true)
    }

    private func spilled(_ part: Int) throws -> [Entry] {
        guard let file = files[part] else { return [] }
        let size: Int = MemoryLayout<Entry>.stride
        return try file.read(at: 0).withUnsafeBytes { raw in
            (0..<raw.count / size).map {
                raw.loadUnaligned(fromByteOffset: size * $0, as: Entry.self)
            }
        }
    }
}
