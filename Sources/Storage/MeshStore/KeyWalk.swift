// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
package import MeshRules

/// Reads the values in a range of keys, in either direction, a bounded amount at a time.
///
/// It holds no snapshot between reads, and skips the internal records of files (`FilePart`).
package struct KeyWalk: Sendable {
    /// What a reader may still read. Deleted keys count, so they cannot prolong a read.
    package struct Budget {
        package fileprivate(set) var keys: Int
        fileprivate var bytes: Int

        package init(keys: Int, bytes: Int) { (self.keys, self.bytes) = (keys, bytes) }

        package var isSpent: Bool { keys <= 0 || bytes <= 0 }
    }

    private typealias Entry = (key: [UInt8], state: KeyState?)

    private let descends: Bool
    /// The keys in `low..<high` are unread.
    private var low: [UInt8]
    private var high: [UInt8]

    package init(prefix: [UInt8], descends: Bool) {
        // Keys are UTF-8, which has no byte 0xFF.
        (low, high, self.descends) = (prefix, prefix + [0xFF], descends)
    }

    package var isFinished: Bool { !low.lexicographicallyPrecedes(high) }

    /// Leaves out the keys that the walk would reach before this one.
    package mutating func start(at key: [UInt8]) {
        if descends { narrow(before: key + [0]) } else { narrow(from: key) }
    }

    /// Leaves out the keys that the walk would reach after this one.
    package mutating func stop(after key: [UInt8]) {
        if descends { narrow(from: key) } else { narrow(before: key + [0]) }
    }

    /// The next keys that have values. There may be none although the walk is not finished.
    package mutating func read(_ scope: Scope, in store: StoreReader, budget: inout Budget) throws
        -> [KeyState]
    {
        let states: [KeyState]
        // The closure changes copies, so that a failed read loses no keys.
        (states, self, budget) = try store.read(allOf: scope) { [self, budget] snapshot in
            var (states, walk, remaining): ([KeyState], KeyWalk, Budget) = ([], self, budget)
            while !walk.isFinished, !remaining.isSpent {
                states += try walk.step(scope, in: snapshot, budget: &remaining)
            }
            return (states, walk, remaining)
        }
        return states
    }

    private mutating func step(
        _ scope: Scope, in snapshot: any RecordSnapshot, budget: inout Budget
    ) throws -> [KeyState] {
        if !descends, try snapshot.hasFileParts(in: scope, from: low) { narrow(from: FilePart.end) }
        let entries: [Entry] = try nextEntries(of: scope, in: snapshot)
        budget.keys -= max(entries.count, 1)
        var states: [KeyState] = []
        for (key, state) in entries {
            guard budget.bytes > 0 else { return states }
            if let state, state.value != nil, !key.lexicographicallyPrecedes(low),
                key.lexicographicallyPrecedes(high)
            {
                states.append(state)
                budget.bytes -= state.versions.reduce(0) { $0 + $1.record.body.count }
            }
            advancePast(key)
        }
        if entries.count < StoreLimits.keysPerRead { high = low }
        return states
    }

    private func nextEntries(of scope: Scope, in snapshot: any RecordSnapshot) throws -> [Entry] {
        func clientKey(_ bytes: [UInt8]) -> RecordKey? {
            bytes.starts(with: FilePart.prefix) ? nil : try? RecordKey(validating: bytes)
        }
        let limit: Int = StoreLimits.keysPerRead
        if descends {
            return try snapshot.keys(in: scope, before: high, limit: limit).map { bytes in
                guard let key = clientKey(bytes) else { return (bytes, nil) }
                return (bytes, try snapshot.state(of: KeyName(scope: scope, key: key)))
            }
        }
        return try snapshot.statesSkippingTombstones(
            in: scope, from: low, including: true, limit: limit
        ).map { bytes, versions in
            (bytes, clientKey(bytes).map { KeyState($0, positioned: versions) })
        }
    }

    private mutating func advancePast(_ key: [UInt8]) {
        let isPart: Bool = key.starts(with: FilePart.prefix)
        if descends {
            narrow(before: isPart ? FilePart.prefix : key)
        } else {
            narrow(from: isPart ? FilePart.end : key + [0])
        }
    }

    private mutating func narrow(from key: [UInt8]) {
        if low.lexicographicallyPrecedes(key) { low = key }
    }

    private mutating func narrow(before key: [UInt8]) {
        if key.lexicographicallyPrecedes(high) { high = key }
    }
}
