// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshCore
import MeshReplication
import MeshRules
import MeshStore

/// Compares one scope (a namespace, or one site's part of it) in a backup and on a server.
///
/// It merge-joins the two in key order, a page at a time.
struct ScopeComparison {
    private struct Cursor {
        private var page: ArraySlice<KeyValues> = []
        private var after: String?
        private var isAtEnd = false
        private let load: (String?) async throws -> (page: [KeyValues], next: String?)

        init(load: @escaping (String?) async throws -> (page: [KeyValues], next: String?)) {
            self.load = load
        }

        mutating func peek() async throws -> [UInt8]? {
            while page.isEmpty, !isAtEnd {
                let (keys, next) = try await load(after)
                (page, after, isAtEnd) = (keys[...], next, next == nil)
            }
            return page.first?.key
        }

        mutating func take(_ key: [UInt8]) -> KeyValues? {
            page.first?.key == key ? page.popFirst() : nil
        }
    }

    private static let pageSize = 250

    /// The backup's store. Its writer records any corruption that the reads find.
    let backup: StoreWriter
    let client: NodeClient
    let scope: Scope
    let prefix: String
    let merge: MergeKind
    let erasures: ErasureSet

    /// Calls `visit` for each key. An erased version counts as absent from the backup.
    ///
    /// - Returns: How many keys of the backup have been erased, and how many have expired.
    func run(visit: (KeyDifference) throws -> Void) async throws -> (erased: Int, expired: Int) {
        var (erasedCount, expiredCount) = (0, 0)
        var (old, live) = (
            Cursor { try oldPage(after: $0) }, Cursor { try await livePage(after: $0) }
        )
        while true {
            let heads = [try await old.peek(), try await live.peek()].compactMap(\.self)
            guard let key = heads.min(by: { $0.lexicographicallyPrecedes($1) }) else { break }
            var saved = old.take(key)
            let current = live.take(key)
            if saved?.isErased == true {
                (saved, erasedCount) = (nil, erasedCount + 1)
                if current == nil { continue }
            }
            // Skip a value that has expired since the backup, even if the key was written again.
            if let left = saved?.secondsLeft, left <= 0 {
                expiredCount += 1
                continue
            }
            try visit(KeyDifference(key: key, old: saved, live: current, merge: merge))
        }
        // A record that the backup lost to corruption would look like a key that was added later.
        backup.waitUntilIdle()
        guard try backup.reader.lostRecordCount(in: scope) == 0 else {
            throw Failure(
                "the backup lacks records of \(scope) that were corrupt; use another backup")
        }
        return (erasedCount, expiredCount)
    }

    private func oldPage(after: String?) throws -> (page: [KeyValues], next: String?) {
        let states = try backup.reader.list(
            scope, prefix: Array(prefix.utf8), after: after.map { try RecordKey($0) },
            limit: Self.pageSize)
        let page: [KeyValues] = states.map { saved in
            let kept = saved.stored.filter { !erasures.covers($0.record, at: $0.dot) }
            let isWhole: Bool = kept.count == saved.stored.count
            let state: KeyState = isWhole ? saved : KeyState(saved.key, kept)
            return KeyValues(
                key: state.key.utf8,
                values: state.listed.map {
                    KeyValues.Value(contentType: $0.record.contentType, body: $0.record.body)
                }, isErased: !isWhole && state.value == nil,
                secondsLeft: state.lifetime.map { Self.secondsLeft(of: $0.last) })
        }
        return (page, states.count == Self.pageSize ? states.last?.key.description : nil)
    }

    /// The writer's clock may have been fast, so the result is at most the whole time to live.
    private static func secondsLeft(of lifetime: Lifetime) -> Int64 {
        let end = Int64(clamping: lifetime.endMilliseconds / 1000)
        return min(end - Int64(Date().timeIntervalSince1970), Int64(clamping: lifetime.seconds))
    }

    private func livePage(after: String?) async throws -> (page: [KeyValues], next: String?) {
        let listed = try await client.list(
            scope.namespace, prefix: prefix, after: after, site: scope.siteName)
        var page: [KeyValues] = []
        for record in listed.records {
            let key = Array(record.key.utf8)
            if page.last?.key != key {
                page.append(KeyValues(key: key, values: [], etag: record.etag))
                page[page.count - 1].willExpire = record.expires != nil
            }
            page[page.count - 1].values.append(
                KeyValues.Value(contentType: record.contentType, body: Array(record.body)))
        }
        return (page, listed.next)
    }
}
