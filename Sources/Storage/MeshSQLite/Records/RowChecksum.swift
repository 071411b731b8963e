// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshSQL
internal import MeshRules

/// A checksum over a row's columns, which takes a few nanoseconds.
///
/// It detects corruption of columns that no signature covers. It does not detect tampering.
struct RowChecksum {
    private var state: UInt64 = 0x9e37_79b9_7f4a_7c15

    var value: UInt64 { mix(state, 0xd6e8_feb8_6659_fd93) }

    private func mix(_ a: UInt64, _ b: UInt64) -> UInt64 {
        let (high, low) = a.multipliedFullWidth(by: b)
        return high ^ low
    }

    mutating func add(_ word: UInt64) {
        state = mix(state ^ word, 0xa076_1d64_78bd_642f) ^ state.byteSwapped
    }

    mutating func add(_ bytes: [UInt8]) {
        add(UInt64(bytes.count))
        bytes.withUnsafeBytes { raw in
            var offset = 0
            while offset + 8 <= raw.count {
                add(raw.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
                offset += 8
            }
            var last: UInt64 = 0
            for index in offset..<raw.count { last = last << 8 | UInt64(raw[index]) }
            add(last)
        }
    }

    mutating func add(_ log: LogKey) {
        add(UInt64(bitPattern: log.scope))
        add(UInt64(bitPattern: log.author))
    }

    mutating func add(_ value: some FixedBytes) {
        value.withUnsafeBytes { raw in
            for offset in stride(from: 0, to: 32, by: 8) {
                add(raw.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
            }
        }
    }
}

/// Identifies a log by the row IDs of its scope and its author.
struct LogKey: Hashable, Comparable {
    let scope: Int64
    let author: Int64

    static func < (lhs: LogKey, rhs: LogKey) -> Bool {
        (lhs.scope, lhs.author) < (rhs.scope, rhs.author)
    }
}

/// The columns of a record's row that its checksum covers.
struct RowMetadata {
    let log: LogKey
    let sequence: UInt64
    let id: Digest
    var merge: UInt8
    /// For a superseded record: the feed position at which it was superseded, the quota under which
    /// it is retained (`undo`), and the log and sequence number of its successor.
    var superseded: (number: UInt64, undo: UndoBucket, by: LogKey, sequence: UInt64)?

    var checksum: UInt64 {
        var checksum = RowChecksum()
        checksum.add(log)
        checksum.add(sequence)
        checksum.add(id)
        checksum.add(UInt64(merge))
        if let superseded {
            checksum.add(superseded.number)
            checksum.add(UInt64(bitPattern: superseded.undo.number))
            checksum.add(UInt64(bitPattern: superseded.by.author))
            checksum.add(superseded.sequence)
        }
        return checksum.value
    }
}

/// The row checksums of the tables other than `record`.
enum Checksums {
    static func name(_ id: Int64, _ bytes: [UInt8]) -> UInt64 {
        var checksum = RowChecksum()
        checksum.add(UInt64(bitPattern: id))
        checksum.add(bytes)
        return checksum.value
    }

    static func log(
        _ log: LogKey, _ frontier: UInt64, header: [UInt8], signature: [UInt8], head: Digest
    ) -> UInt64 {
        var checksum = RowChecksum()
        checksum.add(log)
        checksum.add(frontier)
        checksum.add(header)
        checksum.add(signature)
        checksum.add(head)
        return checksum.value
    }

    /// Verifies a row of `log`.
    static func isIntactHead(_ key: LogKey, _ row: SQLRow) -> Bool {
        log(
            key, row["frontier"].sequence, header: row["header"].bytes,
            signature: row["signature"].bytes, head: row["head"].digest) == row["checksum"].bits
    }

    static func root(_ log: LogKey, _ root: Digest) -> UInt64 {
        var checksum = RowChecksum()
        checksum.add(log)
        checksum.add(root)
        return checksum.value
    }

    static func subtree(_ log: LogKey, _ level: Int, index: UInt64, hash: Digest) -> UInt64 {
        var checksum = RowChecksum()
        checksum.add(log)
        checksum.add(UInt64(level))
        checksum.add(index)
        checksum.add(hash)
        return checksum.value
    }

    static func commit(
        _ log: LogKey, _ first: UInt64, last: UInt64, header: [UInt8], signature: [UInt8],
        proof: [UInt8], parity: [UInt8]
    ) -> UInt64 {
        var checksum = RowChecksum()
        checksum.add(log)
        checksum.add(first)
        checksum.add(last)
        checksum.add(header)
        checksum.add(signature)
        checksum.add(proof)
        checksum.add(parity)
        return checksum.value
    }
}
