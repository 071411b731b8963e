// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
package import MeshReplication
internal import MeshRules
internal import MeshTrust
internal import Synchronization

/// The next messages of a commit stream, and the request that continues it.
package struct StreamChunk: Sendable {
    package var messages: [CommitsMessage] = []
    /// Nil at the end of the stream.
    package var rest: StreamRequest?
}

/// Reads the commits that a peer has requested, one chunk at a time.
package struct CommitStreams: Sendable {
    let store: StoreReader

    /// Reads about `SizeLimits.commitsBytes`. Corrupt records and commits are not sent.
    package func next(_ request: StreamRequest) throws -> StreamChunk {
        switch request {
        case .tail(let scope, let author, let after), .history(let scope, let author, let after):
            // Tell recovery how much of our own log the peer has. After a database rebuild, it uses
            // that to work out which lost writes had not been replicated.
            guard author.node == store.identity.certificate.node else { break }
            let log = LogName(scope: scope, author: author)
            try store.recovery.withLock { $0 }?.peerLacks(log, after: after)
        case .backfill, .dots, .commits, .evidence, .losers: break
        }
        var missingRows: Set<CorruptItem> = []
        let chunk = try store.read { snapshot in
            var reader = StreamReader(snapshot: snapshot, limits: store.limits)
            defer { missingRows = reader.missingRows }
            switch request {
            case .tail(let scope, let author, let after):
                let log = LogName(scope: scope, author: author)
                return try reader.addingForkEvidence(try reader.tail(log, after), of: log)
            // Superseded records are included if a client could retry their writes at the peer.
            case .history(let scope, let author, let after):
                let log = LogName(scope: scope, author: author)
                let certificates = try snapshot.fetch(.certificates(of: author.node)).certificates
                reader.includesSuperseded =
                    certificates[author.node]?.first?.ticket
                    .sharesClients(with: store.identity.certificate.ticket) ?? false
                return try reader.addingForkEvidence(try reader.tail(log, after), of: log)
            case .backfill(let scope, let author, let after, let through):
                reader.includesSuperseded = true
                var chunk = try reader.tail(LogName(scope: scope, author: author), after)
                if case .tail(_, _, let next) = chunk.rest {
                    chunk.rest =
                        next < through
                        ? .backfill(scope, author, after: next, through: through) : nil
                }
                return chunk
            case .dots(let scope, let author, let entries):
                let log = LogName(scope: scope, author: author)
                return try reader.addingForkEvidence(
                    try reader.selectedRecords(log, entries), of: log)
            case .commits(let scope, let author, let sequences, let withRecords):
                return try reader.addingDependencyHeaders(
                    try reader.commits(
                        LogName(scope: scope, author: author), sequences,
                        records: withRecords ? .all : .only([])))
            case .evidence(let scope, let author):
                let log = LogName(scope: scope, author: author)
                return StreamChunk(messages: try reader.evidence(log))
            case .losers(let node, let number):
                return try reader.addingDependencyHeaders(
                    try reader.losingCommits(of: node, after: number))
            }
        }
        store.quarantine(missingRows)
        return chunk
    }
}

/// Builds commits for a peer from a snapshot, each with its live records and their Merkle proof.
///
/// A log *forks* if its author signs two commits for one sequence number, and the higher hash
/// loses. Signed headers that show a fork, or the length of a log, are stored as *evidence*.
struct StreamReader {
    /// Which of a commit's records to send.
    enum Selection: Equatable {
        case all
        case only(Set<UInt64>)

        func contains(_ sequence: UInt64) -> Bool {
            if case .only(let sequences) = self { sequences.contains(sequence) } else { true }
        }
    }

    let snapshot: any RecordSnapshot
    let limits: SizeLimits
    /// Rows that are absent although their commit's proof includes them.
    private(set) var missingRows: Set<CorruptItem> = []

    /// Whether superseded records are read too if they carry idempotency keys.
    var includesSuperseded = false

    mutating func tail(_ log: LogName, _ after: UInt64) throws -> StreamChunk {
        var chunk = StreamChunk()
        guard let end = try snapshot.end(of: log), end.frontier > after else { return chunk }
        var page = try snapshot.commits(of: log, after: after, limit: limits.commitsPerRead)
        // A page is empty if all its commits are corrupt, but intact ones may follow.
        while page.commits.isEmpty, let next = page.next {
            page = try snapshot.commits(of: log, after: next, limit: limits.commitsPerRead)
        }
        let stored = page.commits.filter { $0.header.first <= end.frontier }
        let isLastPage = page.next == nil
        var commits: [Commit] = []
        var bytes = 0
        var examined = 0
        for candidate in stored {
            let commit = try load(candidate, records: .all)
            // Sizes are estimated with 256 bytes of overhead per commit and 4 per record.
            let size = commit.records.reduce(256) { $0 + $1.count + 4 }
            if !commits.isEmpty, bytes + size > limits.commitsBytes { break }
            examined += 1
            // Skip commits without live records, unless the next chunk resumes after the commit, or
            // it links this chunk to the previous commit (in a new log, to the node's older logs).
            let linksToPrevious = candidate.header.first <= after + 1
            let isResumePoint = examined == stored.count && !isLastPage
            if commit.records.isEmpty, !linksToPrevious, !isResumePoint { continue }
            commits.append(commit)
            bytes += size
        }
        var sentThrough = commits.last?.header.last ?? after
        if examined < stored.count || !isLastPage {
            chunk.rest = .tail(log.scope, log.author, after: sentThrough)
        } else if sentThrough < end.frontier, commits.isEmpty || end.header.first > sentThrough {
            // No live record follows, so send the last header to prove where the log ends. If the
            // peer has a different commit there, this reveals the fork.
            commits += [emptyCommit(end.header, signature: end.signature)]
            sentThrough = end.frontier
        }
        // A peer cannot accept a log without its first commit.
        let hasBeginning = after > 0 || commits.first?.header.first == 1
        guard let last = commits.last, last.header.last == sentThrough, hasBeginning else {
            return StreamChunk()
        }
        chunk.messages = [
            CommitsMessage(
                scope: log.scope, author: log.author, after: after, through: sentThrough,
                commits: commits)
        ]
        return chunk
    }

    mutating func selectedRecords(
        _ log: LogName, _ entries: [SyncPart.LeafEntry]
    ) throws -> StreamChunk {
        var chunk = StreamChunk()
        var wanted = entries.flatMap(\.sequences)[...]
        var bytes = 0
        var examined = 0
        while let sequence = wanted.first {
            examined += 1
            guard bytes < limits.commitsBytes, examined <= StoreLimits.dotsPerRead else {
                chunk.rest = .dots(log.scope, log.author, SyncPart.entries(wanted))
                break
            }
            guard let stored = try snapshot.commit(of: log, containing: sequence) else {
                wanted.removeFirst()
                continue
            }
            let inCommit = Set(wanted.prefix { $0 <= stored.header.last })
            wanted = wanted.dropFirst(inCommit.count)
            let commit = try load(stored, records: .only(inCommit))
            if commit.records.isEmpty { continue }
            bytes += commit.records.reduce(256) { $0 + $1.count + 4 }
            chunk.messages.append(standaloneMessage(log, commit))
        }
        return chunk
    }

    mutating func commits(
        _ log: LogName, _ sequences: [UInt64], records wanted: Selection
    ) throws -> StreamChunk {
        var chunk = StreamChunk()
        for sequence in sequences.prefix(StoreLimits.commitsPerRead) {
            if let stored = try snapshot.commit(of: log, containing: sequence) {
                chunk.messages.append(standaloneMessage(log, try load(stored, records: wanted)))
            } else if let end = try snapshot.end(of: log), end.header.range.contains(sequence) {
                // All its records are superseded, so only the header is stored.
                chunk.messages.append(headerOnly(log, end.header, signature: end.signature))
            }
        }
        return chunk
    }

    func losingCommits(of node: NodeID, after number: UInt64) throws -> StreamChunk {
        var chunk = StreamChunk()
        var (bytes, last) = (0, number)
        let page = try snapshot.losingCommits(
            of: node, after: number, limit: StoreLimits.losingCommitsPerRead)
        for losingCommit in page where bytes < limits.commitsBytes {
            last = losingCommit.number
            guard let message = losingCommit.message else { continue }
            let forkHeaders = try headersShowingFork(before: message)
            chunk.messages += forkHeaders + [message]
            bytes += forkHeaders.reduce(0) { $0 + $1.encoded.count }
            bytes += message.commits.reduce(256) { $0 + $1.records.reduce(0) { $0 + $1.count } }
        }
        if !page.isEmpty { chunk.rest = .losers(of: node, after: last) }
        return chunk
    }

    /// Returns the headers that show an author that its commit lost a fork: the log's first and
    /// last headers, and the headers of the winning commits. If a log has no live records, the
    /// author may have dropped the log, and anti-entropy does not resend it. Other logs need no
    /// such headers.
    private func headersShowingFork(before losingCommit: CommitsMessage) throws -> [CommitsMessage]
    {
        let log = losingCommit.log
        let hasLiveRecords =
            try snapshot.firstFeedPosition(of: log, after: 0, limit: 1).position != nil
        guard !hasLiveRecords, let first = try snapshot.commit(of: log, containing: 1),
            let end = try snapshot.end(of: log)
        else { return [] }
        var ends = [emptyCommit(first.header, signature: first.signature)]
        if end.header.first > first.header.last {
            ends += [emptyCommit(end.header, signature: end.signature)]
        }
        guard ends.last?.header.last == end.frontier else { return [] }
        let wholeLog = CommitsMessage(
            scope: log.scope, author: log.author, after: 0, through: end.frontier, commits: ends)
        var reads = ReadSet()
        reads.commitsWithoutRows[log] = losingCommit.commits.map(\.header.range)
        let winners = try snapshot.fetch(reads).commits[log] ?? []
        return [wholeLog] + winners.map { headerOnly(log, $0.header, signature: $0.signature) }
    }

    func evidence(_ log: LogName) throws -> [CommitsMessage] {
        try snapshot.evidence(of: log).map { headerOnly(log, $0.header, signature: $0.signature) }
    }

    func headerOnly(
        _ log: LogName, _ header: CommitHeader, signature: Signature
    ) -> CommitsMessage {
        standaloneMessage(log, emptyCommit(header, signature: signature))
    }

    private func emptyCommit(_ header: CommitHeader, signature: Signature) -> Commit {
        Commit(
            header: header, signature: signature, proof: CommitProof(noneOf: header), records: [])
    }

    func addingForkEvidence(_ chunk: StreamChunk, of log: LogName) throws -> StreamChunk {
        if chunk.messages.isEmpty { return chunk }
        var chunk = try addingDependencyHeaders(chunk)
        chunk.messages += try evidence(log)
        return chunk
    }

    /// Prepends the headers that the peer needs to accept the records. For example, a record cites
    /// number 7 of another log, but that log is stored only up to 5. A signed header that reaches 7
    /// shows that the record exists, so the peer need not wait for a lost or delayed commit.
    ///
    /// `evidencePerRead` limits the headers. Earlier records are served first, to ensure progress.
    func addingDependencyHeaders(_ chunk: StreamChunk) throws -> StreamChunk {
        var headers: [CommitsMessage] = []
        var addedLogs: Set<LogName> = []
        var authorsWithEvidence: [Scope: Set<Author>] = [:]
        // Skip summaries, the commits that list where a node's earlier logs end. They have no
        // dependencies, and prepending their own evidence would cause an endless exchange.
        for message in chunk.messages where !message.author.generation.isSummary {
            let scope = message.scope
            if authorsWithEvidence[scope] == nil {
                authorsWithEvidence[scope] = Set(
                    try snapshot.logsWithEvidence(in: scope).map(\.author))
            }
            guard let authors = authorsWithEvidence[scope], !authors.isEmpty else { continue }
            let referenced = dependencies(of: message)
            // The peer may wait for logs that a summary lists. Send any evidence that the summary
            // has forked, because the peer then stops waiting for them.
            for summary in authors.filter(\.generation.isSummary).sorted()
            where referenced.contains(where: { $0.author.node == summary.node }) {
                let log = LogName(scope: scope, author: summary)
                guard headers.count < StoreLimits.evidencePerRead, addedLogs.insert(log).inserted
                else { continue }
                headers += try evidence(log)
            }
            for dot in referenced where authors.contains(dot.author) {
                let log = LogName(scope: scope, author: dot.author)
                guard headers.count < StoreLimits.evidencePerRead,
                    try (snapshot.end(of: log)?.frontier ?? 0) < dot.sequence,
                    addedLogs.insert(log).inserted,
                    let furthest = try snapshot.evidence(of: log)
                        .max(by: { $0.header.last < $1.header.last })
                else { continue }
                headers.append(headerOnly(log, furthest.header, signature: furthest.signature))
            }
        }
        var chunk = chunk
        chunk.messages = headers + chunk.messages
        return chunk
    }

    func dependencies(of message: CommitsMessage) -> [Dot] {
        message.commits.flatMap { commit in
            commit.header.inheritedEnds
                + commit.records.flatMap { (try? Record(decoding: $0))?.context.dots ?? [] }
        }
    }

    /// Wraps a single commit. The empty range (0, 0] says that it does not extend the peer's log.
    private func standaloneMessage(_ log: LogName, _ commit: Commit) -> CommitsMessage {
        CommitsMessage(
            scope: log.scope, author: log.author, after: 0, through: 0, commits: [commit])
    }

    /// Loads a commit with the selected records. The Merkle proof covers the omitted records.
    mutating func load(_ stored: StoredCommit, records wanted: Selection) throws -> Commit {
        let header = stored.header
        var records: [[UInt8]] = []
        var omittedHashes: [Int: Digest] = [:]
        var missingOffsets = Set(stored.proof.presentOffsets)
        for row in try snapshot.rows(of: header.log, in: header.range) {
            let offset = header.offset(of: row.sequence)
            guard missingOffsets.remove(offset) != nil else { continue }
            let maySend =
                row.isLive
                || (includesSuperseded
                    && (try? Record(decoding: row.bytes))?.carriesIdempotencyKeys == true)
            if maySend, wanted.contains(row.sequence) {
                records.append(row.bytes)
            } else {
                omittedHashes[offset] = row.id
            }
        }
        guard missingOffsets.isEmpty else {
            // Rows are lost or corrupt. Until they are repaired, the others have no Merkle proof.
            for offset in missingOffsets {
                missingRows.insert(.record(header.log, header.sequence(at: offset)))
            }
            return emptyCommit(header, signature: stored.signature)
        }
        return Commit(
            header: header, signature: stored.signature,
            proof: stored.proof.dropping(omittedHashes),
            records: records)
    }
}
