// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication

/// Reads a range of keys in either direction, and lends the verified rows of each key to a visitor.
///
/// It holds no snapshot between reads, and skips the internal records of files (`FilePart`). It may
/// skip deleted keys.
package struct KeyCursor: Sendable {
    private let descends: Bool
    /// The keys in `low..<high` are unread.
    private var low: [UInt8]
    private var high: [UInt8]

    package init(prefix: [UInt8], descends: Bool) {
        // Keys are UTF-8, which has no byte 0xFF.
        high = prefix + [0xFF]
        low = prefix
        self.descends = descends
    }

    package var isFinished: Bool { !low.lexicographicallyPrecedes(high) }

    /// Leaves out the keys that the cursor would reach before this one.
    package mutating func start(at key: [UInt8]) {
        if descends { narrow(before: key + [0]) } else { narrow(from: key) }
    }

    /// Leaves out the keys that the cursor would reach after this one.
    package mutating func stop(after key: [UInt8]) {
        if descends { narrow(from: key) } else { narrow(before: key + [0]) }
    }

    /// Leaves out this key, and those that the cursor would reach before it.
    mutating func start(after key: [UInt8]) {
        if descends { narrow(before: key) } else { narrow(from: key + [0]) }
    }

    /// Visits keys until the range ends or `visit` returns false. The next read continues there.
    package mutating func read(
        _ scope: Scope, in snapshot: any RecordSnapshot, visit: (KeyRows) throws -> Bool
    ) throws {
        // The parts of files sort before nearly all other keys and are large, so skip them unread.
        if !descends, try snapshot.hasFileParts(in: scope, from: low) { skipFileParts() }
        while !isFinished, try readToFileParts(scope, in: snapshot, visit: visit) {
            skipFileParts()
        }
    }

    /// Returns true if it stopped at the part of a file.
    private mutating func readToFileParts(
        _ scope: Scope, in snapshot: any RecordSnapshot, visit: (KeyRows) throws -> Bool
    ) throws -> Bool {
        var current: KeyRows?
        var wantsMore: Bool = true
        var isAtFileParts: Bool = false
        let bound: KeyBound = descends ? .before(high) : .from(low)
        try snapshot.liveRows(in: scope, bound) { [low, high, descends] row in
            // A corrupt index may lead backwards, and the cursor must still advance.
            if row.record.compareKey(to: low) < 0 { return !descends }
            if row.record.compareKey(to: high) >= 0 { return descends }
            isAtFileParts = row.record.keyStarts(with: FilePart.prefix)
            if isAtFileParts { return false }
            if current?.first.record.hasKey(of: row.record) == true {
                current?.others.append(row)
                return true
            }
            if let current { wantsMore = try visit(current) }
            if wantsMore { current = KeyRows(first: row) }
            return wantsMore
        }
        if wantsMore, !isAtFileParts { high = low }
        if let current {
            if wantsMore { wantsMore = try visit(current) }
            start(after: current.first.record.key)
        }
        return wantsMore && isAtFileParts
    }

    private mutating func skipFileParts() {
        if descends { narrow(before: FilePart.prefix) } else { narrow(from: FilePart.end) }
    }

    private mutating func narrow(from key: [UInt8]) {
        if low.lexicographicallyPrecedes(key) { low = key }
    }

    private mutating func narrow(before key: [UInt8]) {
        if key.lexicographicallyPrecedes(high) { high = key }
    }
}
