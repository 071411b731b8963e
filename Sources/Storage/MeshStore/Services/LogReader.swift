// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
internal import MeshRules

/// Answers queries about the stored logs. A log's frontier is the sequence number it has reached.
package struct LogReader: Sendable {
    let source: StoreReader
    let mesh: MeshID

    /// A log's frontier and last commit; nil if the log is absent, forked or corrupt.
    package func end(of log: LogName) throws -> StoredRange? {
        let head = try source.read { try $0.head(of: log) }
        guard head.isIntact, head.frontier > 0 else { return nil }
        return StoredRange(after: 0, through: head.frontier, commit: head.id)
    }

    /// The commit that contains a sequence number; nil unless all its records are stored and
    /// `end(of:)` knows the log.
    package func storedRange(_ sequence: UInt64, of log: LogName) throws -> StoredRange? {
        guard let end = try end(of: log), sequence <= end.through else { return nil }
        var reads = ReadSet()
        reads.commits[log] = [sequence...sequence]
        let commits = try source.read { try $0.fetch(reads) }.commits[log] ?? []
        guard let commit = commits.first(where: { $0.header.range.contains(sequence) }),
            commit.proof.presentCount == commit.header.count,
            commit.rows.count == commit.header.count, commit.rows.values.allSatisfy(\.isIntact)
        else { return nil }
        let header = commit.header
        return StoredRange(
            after: header.first - 1, through: header.last,
            commit: header.id(in: mesh))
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
