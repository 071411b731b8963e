// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Checks that this server still has what an earlier request wrote or relied on, or successors.
///
/// A record that is absent behind a frontier was superseded, but its successor is certain to be
/// here only if this server has lost nothing since. Otherwise the records themselves must show it.
package struct PendingReader: Sendable {
    let store: StoreReader

    package func holds(_ pending: PendingRequest) throws -> Bool {
        let missing: MissingRecords = store.accessScopes.missingRecords
        return try store.read { snapshot in
            try pending.parts.allSatisfy { part in
                let isWhole: Bool =
                    try !missing.mayAffect(part.scope)
                    && snapshot.lostRecordCount(in: part.scope) == 0
                return try holds(part, isScopeWhole: isWhole, in: snapshot)
            }
        }
    }

    private func holds(
        _ part: PendingRequest.Part, isScopeWhole: Bool, in snapshot: any RecordSnapshot
    ) throws -> Bool {
        var trusted: Set<Author> = []
        var seen: Set<Author> = []
        return try part.dots.allSatisfy { dot in
            if trusted.contains(dot.author) { return true }
            let isLast: Bool = seen.insert(dot.author).inserted
            let log = LogName(scope: part.scope, author: dot.author)
            let head: LogHead = try snapshot.head(of: log)
            let isOwn: Bool = dot.author.node == store.identity.certificate.node
            // A clone may have written another record at this position.
            if isOwn, dot.sequence >= head.forkStart ?? .max { return false }
            if isScopeWhole, try !(isOwn && snapshot.wasReturned(log)) {
                trusted.insert(dot.author)
                // A log whose records were all superseded and trimmed leaves only its summary.
                return try dot.sequence <= head.frontier
                    || dot.sequence <= snapshot.summarisedLogs(in: part.scope)[dot.author] ?? 0
            }
            if part.isShortened { return false }
            let range: ClosedRange<UInt64>? =
                isOwn && isLast && !part.reliedOn.contains(dot.author)
                ? try snapshot.commit(of: log, containing: dot.sequence)?.header.range
                : dot.sequence...dot.sequence
            return try range.map { try snapshot.covers($0, of: log, head: head) } ?? false
        }
    }
}

extension RecordSnapshot {
    fileprivate func wasReturned(_ log: LogName) throws -> Bool {
        try metadata(ReturnedLogs.name(of: log)) != nil
    }

    /// Whether every record of a range is stored, and is live or has a live successor.
    fileprivate func covers(_ range: ClosedRange<UInt64>, of log: LogName, head: LogHead) throws
        -> Bool
    {
        let stored: [StoredRow] = try rows(of: log, in: range)
        let followsHole: Bool = head.firstCorrupt ?? .max < range.lowerBound
        return try stored.count == range.count
            && stored.allSatisfy { row in
                guard row.isLive else { return try hasSuccessor(of: row.version, in: log.scope) }
                // A file's chunks lie before its head, in the same log.
                return !(followsHole && row.version.record.contentType == FileHead.contentType)
            }
    }

    /// A superseded row alone proves nothing, because corruption may have destroyed its successor.
    func hasSuccessor(of version: RecordVersion, in scope: Scope) throws -> Bool {
        let key = KeyName(scope: scope, key: version.record.key)
        var reads = ReadSet()
        reads.keys = [key]
        let results: ReadResults = try fetch(reads)
        var generations = ScopeGenerations()
        for (id, logs) in results.logsByNode { generations[node: id.node] = logs.generations }
        return (results.keys[key] ?? []).contains {
            $0.mergeInput.supersedes(version.mergeInput, generations: generations)
        }
    }
}
