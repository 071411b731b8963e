// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshRules
internal import MeshStore

/// Caches the primary keys of the live records of recently overwritten keys.
///
/// While a PostgreSQL snapshot stays open, the index `record_key` keeps every superseded record, so
/// finding a busy counter there slows down with each increment. A primary key lookup stays fast.
struct LiveRecordCache: Sendable {
    private struct Key: Hashable {
        let scope: Scope
        let bytes: [UInt8]
    }

    private var slots: [Key: Set<LogSlot>] = [:]
    /// The total number of cached slots.
    private var slotCount: Int = 0

    subscript(name: KeyName) -> Set<LogSlot>? {
        slots[Key(scope: name.scope, bytes: name.key.utf8)]
    }

    /// - Parameter versions: All live versions of each key, as just read.
    mutating func remember(_ versions: [KeyName: [RecordVersion]]) {
        if max(slotCount, slots.count) > StoreLimits.cacheEntries { self = LiveRecordCache() }
        for (name, live) in versions where !live.isEmpty && self[name] == nil {
            slotCount += live.count
            slots[Key(scope: name.scope, bytes: name.key.utf8)] = Set(
                live.map {
                    LogSlot(LogName(scope: name.scope, author: $0.dot.author), $0.dot.sequence)
                })
        }
    }

    mutating func update(_ slot: LogSlot, of key: [UInt8], isLive: Bool) {
        let key = Key(scope: slot.log.scope, bytes: key)
        guard var live: Set<LogSlot> = slots.removeValue(forKey: key) else { return }
        slotCount -= live.count
        if isLive { live.insert(slot) } else { live.remove(slot) }
        slotCount += live.count
        slots[key] = live
    }
}
