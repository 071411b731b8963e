// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Commits of one author's log, sent to a peer.
///
/// Normally the message contains every record in `(after, through]` that is live at the sender. It
/// advances the receiver's frontier, the sequence number up to which it knows the log, from `after`
/// to `through`. `through` must be the end of a signed commit in the message, so no peer can push a
/// frontier past what the author wrote. A message with `through == after` advances nothing, and
/// only supplies individual commits.
package struct CommitsMessage: Hashable, Sendable {
    package let scope: Scope
    package let author: Author
    package let after: UInt64
    package let through: UInt64
    /// In ascending order, each with those of its records that are live at the sender.
    package let commits: [Commit]

    package init(scope: Scope, author: Author, after: UInt64, through: UInt64, commits: [Commit]) {
        self.scope = scope
        self.author = author
        self.after = after
        self.through = through
        self.commits = commits
    }

    package var log: LogName { LogName(scope: scope, author: author) }

    package var advancesLog: Bool { through > after }

    package var recordCount: UInt64 { commits.reduce(0) { $0 + UInt64($1.records.count) } }

    /// The number of records that count towards a peer's lag, which excludes built-in scopes.
    ///
    /// Lag is a difference of frontiers, so the superseded records that a message omits count too.
    package var userRecordCount: UInt64 {
        // Bounded: `min` is at most `through`, so the difference cannot be negative.
        scope.isBuiltIn ? 0 : max(recordCount, through - min(after, through))
    }

    /// The offsets of the present records, for a message with a single commit.
    package var presentOffsets: Set<Int> { Set(commits.first?.proof.presentOffsets ?? []) }

    /// Merges two messages that each hold a subset of the same single commit; otherwise nil.
    package func merging(_ other: CommitsMessage) -> CommitsMessage? {
        guard commits.count == 1, other.commits.count == 1,
            let commit = commits[0].merging(other.commits[0])
        else { return nil }
        return CommitsMessage(
            scope: scope, author: author, after: after, through: through, commits: [commit])
    }

    package var encoded: [UInt8] {
        var writer = WireWriter(
            reserving: 256 + commits.reduce(0) { $0 + $1.records.reduce(512) { $0 + $1.count + 4 } }
        )
        writer.scope(scope)
        writer.author(author)
        writer.u64(after)
        writer.u64(through)
        var table = AuthorTable()
        var body = WireWriter(reserving: writer.bytes.capacity)
        for commit in commits { commit.encode(to: &body, &table) }
        table.encode(to: &writer)
        writer.count(commits.count)
        writer.append(body.bytes)
        return writer.bytes
    }

    /// Decodes a message and checks its consistency, but not its signatures.
    package init(decoding bytes: [UInt8]) throws(WireError) {
        guard bytes.count <= SyncSpecification.commitsBytesMax else {
            throw .tooLong("commits", bytes.count, limit: SyncSpecification.commitsBytesMax)
        }
        var reader = WireReader(bytes)
        scope = try reader.scope()
        author = try reader.author()
        after = try reader.sequence(orZero: true)
        through = try reader.sequence(orZero: true)
        var table = try AuthorTable(from: &reader)
        var bytesLeft = SyncSpecification.expandedBytesMax
        var commits: [Commit] = []
        for _ in 0..<(try reader.count("commits", limit: SyncSpecification.commitsMax)) {
            let commit = try Commit(from: &reader, &table, bytesLeft: &bytesLeft)
            guard commit.header.scope == scope, commit.header.author == author else {
                throw .invalid("scope or author of a commit")
            }
            if let last = commits.last, last.header.last >= commit.header.first {
                throw .unordered("commits")
            }
            commits.append(commit)
        }
        try table.finish()
        try reader.finish()
        self.commits = commits
        guard let first = commits.first, let last = commits.last else { throw .invalid("commits") }
        guard through == after || (through > after && last.header.last == through) else {
            throw .invalid("end of the run")
        }
        // A range from 0 needs the first commit, whose header lists the node's earlier generations.
        guard after > 0 || through == after || first.header.first == 1 else {
            throw .invalid("beginning of the log")
        }
        guard through == after || first.header.last > after else {
            throw .invalid("beginning of the run")
        }
    }
}
