// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
internal import MeshRules

/// Answers queries about the stored logs. A log's frontier is the sequence number it has reached.
package struct LogReader: Sendable {
    let source: StoreReader
    let mesh: MeshID

    /// A log's frontier and last commit; nil if the log is absent or forked.
    package func end(of log: LogName) throws -> StoredRange? {
        let head = try source.read { try $0.head(of: log) }
        guard head.forkStart == nil, head.frontier > 0 else { return nil }
        return StoredRange(after: 0, through: head.frontier, commit: head.id)
    }

    /// Finds the commit at a sequence number, if this server may acknowledge all its records.
    package func completeCommit(at sequence: UInt64, of log: LogName) throws -> CommitLookup {
        let isRefilling: Bool = source.accessScopes.missingRecords.mayAffect(log.scope)
        var reads = ReadSet()
        reads.commits[log] = [sequence...sequence]
        return try source.read { snapshot -> CommitLookup in
            let head: LogHead = try snapshot.head(of: log)
            guard head.mayAcknowledge(isRefilling: isRefilling), sequence <= head.frontier else {
                return .unavailable
            }
            let commits: [StoredCommit] = try snapshot.fetch(reads).commits[log] ?? []
            guard let commit = commits.first(where: { $0.header.range.contains(sequence) }),
                commit.proof.presentCount == commit.header.count,
                commit.rows.count == commit.header.count,
                commit.rows.values.allSatisfy({ $0.isIntact && $0.isHashTrusted })
            else { return .incomplete }
            return .found(range(of: commit.header))
        }
    }

    private func range(of header: CommitHeader) -> StoredRange {
        StoredRange(after: header.first - 1, through: header.last, commit: header.id(in: mesh))
    }

    /// The logs of user records that some nodes wrote, with their frontiers.
    package func userLogs(
        by isAuthor: (NodeID) -> Bool
    ) throws -> [(log: LogName, frontier: UInt64)] {
        try source.read { snapshot in
            try snapshot.scopes().filter { !$0.isBuiltIn }.flatMap { scope in
                try snapshot.heads(in: scope, limit: .max).filter { isAuthor($0.log.author.node) }
                    .map { (log: $0.log, frontier: $0.head.frontier) }
            }
        }
    }

    /// The age of a log's first stored commit after `position`. `now` is Unix time in milliseconds.
    package func age(of log: LogName, after position: UInt64, at now: UInt64) throws -> Duration {
        try source.read { snapshot -> Duration in
            guard
                let commit = try snapshot.commits(of: log, after: position, limit: 1).commits.first,
                let row = try snapshot.rows(of: log, in: commit.header.range).first
            else { return .zero }
            // A record that no client wrote, such as the tombstone of an expired key, has the
            // timestamp of the version that it replaced. Its time of arrival is used instead.
            if row.version.record.isAutomatic { return row.position.age(at: now) }
            return .milliseconds(now - min(now, row.version.record.stamp.milliseconds))
        }
    }

    /// The authors that have signed two commits with overlapping sequence numbers.
    package func forkedAuthors() throws -> [Author] {
        try source.read { snapshot in
            let logs = try snapshot.logsWithEvidence(in: nil).filter { log in
                let headers = try snapshot.evidence(of: log).map(\.header)
                return LogHead.Evidence(headers, in: mesh)?.forkStart != nil
            }
            return Set(logs.map(\.author)).sorted()
        }
    }

    package func nodesWithLosingCommits() throws -> [NodeID] {
        try source.read { try $0.nodesWithLosingCommits() }
    }
}
