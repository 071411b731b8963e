// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshReplication
internal import MeshRules

/// Reads both sides of a barrier: the source's live records, and whether a replica covers them.
package struct BarrierReader: Sendable {
    /// A probe may make a replica read this many superseded records. The source soon gets their
    /// successors, and then stops listing them.
    private static let supersededMax: Int = 1024

    let store: StoreReader

    /// Returns nil if corruption hides part of the scope.
    package func page(_ request: PageRequest) throws -> StatePage? {
        let scope: Scope = request.scope
        // A fill that ends during the read must not vouch for the earlier snapshot.
        let isFilled: Bool = store.accessScopes.isFilled(scope)
        let read: StatePage? = try store.read { snapshot in
            let heads = try snapshot.heads(in: scope, limit: .max)
            let hasHoles: Bool = try snapshot.lostRecordCount(in: scope) > 0
            var page = StatePage(
                scope: scope, condition: CopyCondition(isFilled: isFilled, hasHoles: hasHoles))
            page.start.revision = try revision(of: scope, in: snapshot)
            if request.content != .digest {
                let isValid: Bool = page.start.revision == request.cursors.revision
                let cursors: [Author: UInt64] = isValid ? request.cursors.positions : [:]
                try Self.list(heads, after: cursors, from: snapshot, to: &page)
            }
            return snapshot.corruptItems.isEmpty ? page : nil
        }
        guard var page = read else { return nil }
        if request.content != .records || !page.isLast {
            page.trie = try store.readDigests { try $0.trie(of: scope) }
            page.listing.root = page.trie?.root
        }
        return page
    }

    /// Repairs after corruption can bypass the rules, so its count is part of the revision.
    private func revision(of scope: Scope, in snapshot: any RecordSnapshot) throws -> [UInt8] {
        var writer = WireWriter()
        writer.count(store.corruptionEvents)
        return try writer.bytes + (snapshot.metadata(ScopeRevisions.name(of: scope)) ?? [])
    }

    private static func list(
        _ heads: [(log: LogName, head: LogHead)], after cursors: [Author: UInt64],
        from snapshot: any RecordSnapshot, to page: inout StatePage
    ) throws {
        page.isContinuation = !cursors.isEmpty
        page.isLast = true
        var (leavesLeft, recordsLeft) = (ScopeListing.leavesMax, ScopeListing.recordsMax)
        for (log, head) in heads {
            let cursor: UInt64 = cursors[log.author] ?? 0
            if cursor > 0 { page.start.positions[log.author] = cursor }
            guard page.isLast, cursor < head.frontier else { continue }
            let live = try snapshot.liveIDs(of: log, after: cursor, limit: recordsLeft + 1)
            guard !live.isEmpty else {
                page.start.positions[log.author] = head.frontier
                continue
            }
            let hasRoom: Bool = page.listing.logs.count < ScopeListing.logsMax
            let leaves = SyncPart.entries(live.prefix(recordsLeft).map(\.sequence))
                .prefix(hasRoom ? leavesLeft : 0)
            let sequences: [UInt64] = leaves.flatMap(\.sequences)
            page.isLast = sequences.count == live.count
            guard let last = sequences.last else { continue }
            let hash: Digest = ScopeListing.Log.hash(of: live.prefix(sequences.count).map(\.id))
            page.listing.logs.append(.init(author: log.author, sequences: sequences, hash: hash))
            page.ends.append(page.isLast ? head.frontier : min(last, head.frontier))
            leavesLeft -= leaves.count
            recordsLeft -= sequences.count
        }
    }

    package func check(_ listing: ScopeListing) throws -> ListingCheck {
        var coverage = Coverage()
        // The revision is read first, so that a later loss cannot hide under the one in the reply.
        if let root = listing.root {
            let current: [UInt8] = try store.read { try revision(of: listing.scope, in: $0) }
            coverage.isEqual = try store.readDigests { try $0.trie(of: listing.scope).root } == root
            if coverage.isEqual { return ListingCheck(coverage, revision: current) }
        }
        return try store.read { snapshot in
            let current: [UInt8] = try revision(of: listing.scope, in: snapshot)
            var budget: Int = Self.supersededMax
            for listed in listing.logs {
                let log = LogName(scope: listing.scope, author: listed.author)
                let hasArrived: Bool =
                    try snapshot.head(of: log).frontier >= listed.sequences.last ?? 0
                let isCovered: Bool =
                    try hasArrived && Self.covers(listed, of: log, in: snapshot, budget: &budget)
                coverage.covered.append(isCovered)
                if hasArrived, !isCovered { coverage.isBehind = false }
            }
            return ListingCheck(coverage, revision: current)
        }
    }

    private static func covers(
        _ listed: ScopeListing.Log, of log: LogName, in snapshot: any RecordSnapshot,
        budget: inout Int
    ) throws -> Bool {
        var live: ArraySlice<(sequence: UInt64, id: Digest)> = []
        var hasReadAll: Bool = false
        var ids: [Digest] = []
        for sequence in listed.sequences {
            live = live.drop { $0.sequence < sequence }
            // Between the listed records, this server may have many that the source has superseded.
            if live.isEmpty, !hasReadAll {
                let limit: Int = listed.sequences.count - ids.count
                live = try snapshot.liveIDs(of: log, after: sequence - 1, limit: limit)[...]
                hasReadAll = live.count < limit
            }
            if let first = live.first, first.sequence == sequence {
                ids.append(first.id)
                continue
            }
            budget -= 1
            guard budget >= 0, let row = try snapshot.rows(of: log, in: sequence...sequence).first,
                try snapshot.hasSuccessor(of: row.version, in: log.scope)
            else { return false }
            ids.append(row.id)
        }
        return ScopeListing.Log.hash(of: ids) == listed.hash
    }
}
