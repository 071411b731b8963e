// SPDX-License-Identifier: Apache-2.0

/// A grow-only dictionary that is cheap to change while copies of it exist.
///
/// Changing a shared `Dictionary` copies every entry. This type copies only a table of at most 256
/// shards, and the one shard that changes. Its order differs between processes.
package struct ShardedDictionary<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    private var shards: [UInt8: [Key: Value]] = [:]
    package private(set) var count: Int = 0

    package subscript(key: Key) -> Value? {
        shards.isEmpty ? nil : shards[Self.shard(of: key)]?[key]
    }

    mutating func set(_ value: Value, for key: Key) {
        let old: Value? = shards[Self.shard(of: key), default: [:]].updateValue(value, forKey: key)
        if old == nil { count += 1 }
    }

    /// A shard uses the high bits of the hash, because its own table uses the low ones.
    private static func shard(of key: Key) -> UInt8 {
        UInt8(truncatingIfNeeded: key.hashValue >> (Int.bitWidth - 8))
    }
}

extension ShardedDictionary: Sequence {
    package func makeIterator() -> AnyIterator<(key: Key, value: Value)> {
        AnyIterator(shards.values.joined().makeIterator())
    }
}

extension ShardedDictionary: Equatable where Value: Equatable {}
