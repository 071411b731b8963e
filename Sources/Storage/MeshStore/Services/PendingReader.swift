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

    /// The present value for `PendingRequest.returnMark`.
    package func returnMark() throws -> UInt64 { try store.read(Self.returnMark) }

    private static func returnMark(in snapshot: any RecordSnapshot) throws -> UInt64 {
        ReturnMark.value(of: try snapshot.metadata(ReturnMark.name))
    }

    package func holds(_ pending: PendingRequest) throws -> Bool {
        let missing: MissingRecords = store.accessScopes.missingRecords
        return try store.read { snapshot in
            let hasLostWrites: Bool = try Self.returnMark(in: snapshot) != pending.returnMark
            return try pending.parts.allSatisfy { part in
                let isWhole: Bool =
                    try !hasLostWrites && !missing.mayAffect(part.scope)
                    && snapshot.lostRecordCount(in: part.scope) == 0
                return try holds(part, isScopeWhole: isWhole, in: snapshot)
            }
        }
    }

    private func holds(
        _ part: PendingRequest.Part, isScopeWhole: Bool, in snapshot: any RecordSnapshot
    ) throws -> Bool {
        var seen: Set<Author> = []
        return try part.dots.allSatisfy { dot in
            let isLast: Bool = seen.insert(dot.author).inserted
            if isScopeWhole, !isLast { return true }
            let log = LogName(scope: part.scope, author: dot.author)
            let head: LogHead = try snapshot.head(of: log)
            let isOwn: Bool = dot.author.node == store.identity.certificate.node
            // A clone may have written another record at this position.
            if isOwn, dot.sequence >= head.forkStart ?? .max { return false }
            if isScopeWhole {
                // A log whose records were all superseded and trimmed leaves only its summary.
                return try dot.sequence <= head.frontier
                    || dot.sequence <= snapshot.summarisedLogs(in: part.scope)[dot.author] ?? 0
            }
            guard isOwn, isLast else {
                return try snapshot.covers(dot.sequence...dot.sequence, of: log)
            }
            // This server's last version stands for its whole commit.
            let commit: StoredCommit? = try snapshot.commit(of: log, containing: dot.sequence)
            return try commit.map { try snapshot.covers($0.header.range, of: log) } ?? false
        }
    }
}

extension RecordSnapshot {
    /// Whether every record of a range is stored, and is live or has a live successor.
    fileprivate func covers(_ range: ClosedRange<UInt64>, of log: LogName) throws -> Bool {
        let stored: [StoredRow] = try rows(of: log, in: range)
        return try stored.count == range.count
            && stored.allSatisfy { try $0.isLive || hasSuccessor(of: $0.version, in: log.scope) }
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
