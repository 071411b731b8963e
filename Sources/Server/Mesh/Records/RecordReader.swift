// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
package import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Reads records for a client. Every method may read the database.
package struct RecordReader: Sendable {
    package static let pageSizes = 1...1000

    /// All live versions of a key, including tombstones.
    package struct Versions: Sendable {
        package let scope: Scope
        /// Identifies the state of the key; nil if the key is unknown.
        package let tag: String?
        /// The visible version comes first.
        package let records: [MeshRecord]
        /// Reports whether the key is still unchanged. It is set only for a read with `watches`.
        package var isCurrent: (@Sendable () -> Bool)?

        package var value: MeshRecord? { records.first.flatMap { $0.isDeleted ? nil : $0 } }

        /// As many of the versions as fit in a page, and the token for the next page.
        package func page(after token: String?) throws -> (records: [MeshRecord], next: String?) {
            let start = try token.map(index(after:)) ?? 0
            var (end, budget) = (start, PageBudget())
            while end < records.count, !budget.isSpent {
                budget.spend(on: records[end].body)
                end += 1
            }
            return (Array(records[start..<end]), end < records.count ? "\(tag ?? "").\(end)" : nil)
        }

        private func index(after token: String) throws -> Int {
            let parts = token.split(separator: ".")
            if parts.count == 2, let index = Int(parts[1]) {
                guard String(parts[0]) == tag else {
                    throw MeshError(
                        .preconditionFailed, "the key changed between pages; start at the first")
                }
                if records.indices.contains(index) { return index }
            }
            throw MeshError(.badAfter, "'after' must be the 'next' of the previous page")
        }
    }

    /// The keys of a scope that have a prefix, which a client is allowed to read.
    package struct Listing: Sendable {
        fileprivate let scope: Scope
        fileprivate let prefix: [UInt8]
    }

    let store: StoreReader

    package func versions(
        of key: RecordKey, in namespace: String, site: String?, as access: Access,
        watches: Bool = false
    ) throws -> Versions {
        try access.requireReading(namespace, key.utf8)
        let scope = try ScopeResolver(store: store).scope(of: namespace, site: site)
        let validity: Validity? = watches ? store.validity(of: key, in: scope) : nil
        let unfilledReason: String? = store.repairs.firstFillReason(of: scope)
        if let state = try store.get(key, in: scope) {
            // Counters and field maps merge several records, so they may be wrong during a repair.
            // In a first fill they only lag, as at any server that is behind.
            if unfilledReason == nil,
                state.versions.contains(where: { $0.merge == .counter || $0.merge == .fields })
            {
                try store.repairs.requireComplete(scope)
            }
            let epoch = store.epoch
            var versions = Versions(
                scope: scope, tag: state.etag,
                records: state.versions.map { MeshRecord($0, of: state, in: scope, epoch: epoch) })
            if let validity { versions.isCurrent = { validity.isValid } }
            return versions
        }
        if let unfilledReason { throw MeshError(StoreError.notFilled(unfilledReason)) }
        if try store.repairs.isRepairing(scope) {
            throw MeshError(
                .damaged,
                "\(scope) is being repaired, and '\(key)' may be among the missing records; try again or use another server"
            )
        }
        return Versions(scope: scope, tag: nil, records: [])
    }

    package func listing(
        of namespace: String, prefix: String, site: String?, as access: Access
    ) throws -> Listing {
        let prefix = Array(prefix.utf8)
        try access.requireReading(namespace, prefix)
        return Listing(
            scope: try ScopeResolver(store: store).scope(of: namespace, site: site), prefix: prefix)
    }

    /// - Parameter after: nil for the first page, which has a cursor for the change feed.
    package func page(of listing: Listing, after: String?, limit: Int) throws -> MeshRecordPage {
        guard Self.pageSizes.contains(limit) else {
            throw MeshError(.badLimit, "the limit must be 1 to 1000, not \(limit)")
        }
        let (scope, prefix, epoch) = (listing.scope, listing.prefix, store.epoch)
        var states: [KeyState] = []
        var cursor: String?
        var budget = PageBudget()
        var start: RecordKey? = try after.map { try Self.start($0) }
        if start == nil {
            let first = try store.bookmarks.listToFollow(
                scope, prefix: prefix, limit: limit, isLast: { budget.spend(on: $0) },
                isLastSkipped: { budget.skip($0) })
            (states, cursor) = (first.states, FeedCursor(epoch: epoch, first.bookmark).text)
            start = budget.lastSkipped
        }
        // Clients take an empty page for an empty list, so deleted keys alone do not end one.
        while states.isEmpty, let key = start {
            if budget.isSpent, Task.isCancelled {
                throw MeshError(.busy, "the list was cancelled, because its client had gone")
            }
            budget = PageBudget()
            states = try store.list(
                scope, prefix: prefix, after: key, limit: limit, isLast: { budget.spend(on: $0) },
                isLastSkipped: { budget.skip($0) })
            start = budget.lastSkipped
        }
        let isFull = states.count == limit || budget.isSpent
        var records: [MeshRecord] = []
        records.reserveCapacity(states.count)
        for state in states {
            for version in state.listed {
                records.append(MeshRecord(version, of: state, in: scope, epoch: epoch))
            }
        }
        return MeshRecordPage(
            records: records, next: isFull ? states.last?.key.description : nil, cursor: cursor,
            keyCount: states.count)
    }

    /// Returns an encoded page from memory until its scope changes.
    ///
    /// - Parameter name: identifies the page and its encoding within the scope.
    package func cachedPage(
        of listing: Listing, named name: String, encode: () throws -> [UInt8]
    ) rethrows -> [UInt8] {
        try store.cachedPage(name, in: listing.scope, encode: encode)
    }

    static func start(_ after: String) throws(MeshError) -> RecordKey {
        do { return try RecordKey(after) } catch {
            throw MeshError(.badAfter, "'after' is not a valid key: \(error)")
        }
    }
}
