// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import Synchronization

/// The most recently written keys of some scopes, which answer "newest first" without a scan.
///
/// No stored order follows the time of a write, as records arrive late and clocks can be wrong.
/// So one scan collects the keys, and later queries update them from the change feed.
struct NewestKeys: Sendable {
    /// The limit is twice as high between two trims.
    private static let entriesMax: Int = 1024
    /// A longer backlog in the feed takes more work than a slice of a scan.
    private static let feedPagesMax: Int = 20
    private static let feedPageSize: Int = 500

    struct Selection: Equatable {
        let scopes: Set<Scope>
        let prefix: [UInt8]
    }

    struct Entry {
        let writtenMs: Int64
        let key: [UInt8]
        let scope: Scope

        fileprivate func precedes(_ otherMs: Int64, _ otherKey: [UInt8]) -> Bool {
            writtenMs == otherMs ? key.lexicographicallyPrecedes(otherKey) : writtenMs > otherMs
        }

        fileprivate func precedes(_ other: Entry) -> Bool { precedes(other.writtenMs, other.key) }
    }

    let namespace: String
    let selection: Selection
    private let epoch: [UInt8]
    /// The entries reflect all changes up to here.
    private var position: FeedPosition
    /// One entry for each record that precedes `cutoff`.
    private var entries: [Entry] = []
    /// Nil while the records are so few that a scan is cheap.
    private(set) var cutoff: Entry?

    /// Call this before the scan reads its first record.
    init(of namespace: String, _ selection: Selection, in store: StoreReader) {
        self.namespace = namespace
        self.selection = selection
        epoch = store.epoch
        position = store.lastPosition
    }

    mutating func add(_ more: [Entry]) {
        entries += more.filter { entry in cutoff.map { entry.precedes($0) } ?? true }
        guard entries.count > 2 * Self.entriesMax else { return }
        entries.sort { $0.precedes($1) }
        let first: Entry = entries[Self.entriesMax]
        entries = Array(entries.prefix { $0.precedes(first) })
        cutoff = first
    }

    /// Applies the changes since the last use. Returns false if the records must be scanned again.
    mutating func catchUp(with store: StoreReader) throws -> Bool {
        let feedEnd: FeedPosition = store.lastPosition
        for _ in 0...Self.feedPagesMax {
            position = store.skipUnchanged(namespace, after: position)
            if position >= feedEnd { return try store.continues(epoch) }
            let page = try store.changes(
                after: position, limit: Self.feedPageSize, includesState: selection.scopes.contains)
            if !selection.scopes.isDisjoint(with: store.horizons(past: position).keys) { break }
            apply(page.changes)
            position = page.position == position ? feedEnd : page.position
        }
        return false
    }

    private mutating func apply(_ changes: [StoredChange]) {
        var changed: [Scope: Set<[UInt8]>] = [:]
        var current: [Entry] = []
        for change in changes where selection.scopes.contains(change.scope) {
            let key: [UInt8] = change.key.utf8
            guard key.starts(with: selection.prefix),
                changed[change.scope, default: []].insert(key).inserted
            else { continue }
            current += (change.state?.listed ?? []).map {
                Entry(writtenMs: Int64($0.record.stamp.milliseconds), key: key, scope: change.scope)
            }
        }
        entries.removeAll { changed[$0.scope]?.contains($0.key) == true }
        add(current)
    }

    /// The keys of the `count` rows after `start`, and of the rows that tie with either end.
    ///
    /// - Returns: the keys, and the last of the rows; nil if they reach beyond the entries.
    func keys(after start: SortKey?, count: Int) throws -> (names: Set<KeyName>, last: Entry)? {
        var rest: ArraySlice<Entry> = entries.sorted { $0.precedes($1) }[...]
        var tieCount: Int = 0
        if let start {
            guard case .integer(let time)? = start.values.first else { return nil }
            rest = rest.drop { $0.precedes(time, start.key) }
            tieCount = rest.prefix { $0.writtenMs == time && $0.key == start.key }.count
        }
        guard let last: Entry = rest.dropFirst(tieCount + count - 1).first else { return nil }
        let names: [KeyName] = try rest.prefix { !last.precedes($0) }.map {
            KeyName(scope: $0.scope, key: try RecordKey(validating: $0.key))
        }
        return (Set(names), last)
    }
}

extension NewestKeys.Entry {
    /// Whether a row is at most as far down the result as this entry.
    func covers(_ row: SortKey) -> Bool {
        guard case .integer(let time)? = row.values.first else { return false }
        return !precedes(time, row.key)
    }
}

/// Keeps the `NewestKeys` that were used last.
final class NewestKeysCache: Sendable {
    private static let countMax: Int = 8

    private let lists = Mutex<[NewestKeys]>([])

    func take(_ selection: NewestKeys.Selection) -> NewestKeys? {
        lists.withLock { all in
            all.firstIndex { $0.selection == selection }.map { all.remove(at: $0) }
        }
    }

    func insert(_ keys: NewestKeys) {
        guard keys.cutoff != nil else { return }
        lists.withLock { all in
            all = all.filter { $0.selection != keys.selection }.suffix(Self.countMax - 1) + [keys]
        }
    }

    func removeAll(of namespace: String) {
        lists.withLock { $0.removeAll { $0.namespace == namespace } }
    }
}
