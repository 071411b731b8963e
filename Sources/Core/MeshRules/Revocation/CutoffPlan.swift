// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
package import MeshTrust

/// Decides how much of one log stays valid when its author, such as a stolen server, is revoked.
///
/// The result is a *cutoff*, the last valid sequence number, and an *inventory*, the hashes of the
/// valid commits. The inventory keeps a thief from signing other commits below the cutoff. The
/// store adds the log's commits in order until `isDecided`, and then calls `cutoff`.
package struct CutoffPlan {
    private let log: LogName
    /// The last sequence number of the log.
    private let frontier: UInt64
    private let nodeLogs: NodeLogs
    private let since: UInt64?
    private var lastValid: UInt64
    private var hasRecords = false

    /// Returns nil for a log of signed documents, which survive their author's revocation.
    ///
    /// - Parameter since: Milliseconds since 1970. The first commit with a record from this time or
    ///   later is revoked, with all that follow it. If nil, all stored commits stay valid.
    package init?(of log: LogName, frontier: UInt64, nodeLogs: NodeLogs, since: UInt64?) {
        if DocumentAdmission.holdsSignedDocuments(log.scope) { return nil }
        (self.log, self.frontier, self.nodeLogs, self.since) = (log, frontier, nodeLogs, since)
        lastValid = frontier
    }

    /// Whether later commits change nothing.
    package var isDecided: Bool { since == nil ? hasRecords : lastValid < frontier }

    /// Adds the next commit with its stored records. Include superseded records, since the
    /// revocation may make them live again.
    package mutating func add(_ header: CommitHeader, records: [Record]) {
        if !records.isEmpty { hasRecords = true }
        if let since, records.contains(where: { Self.time(of: $0).milliseconds >= since }) {
            lastValid = min(lastValid, header.first - 1)
        }
    }

    /// When a record was written. A field that was rewritten only to renew its time to live keeps
    /// its old timestamp, so the time of the renewal is used.
    private static func time(of record: Record) -> HybridTime {
        record.isAutomatic ? (record.lifetime?.start ?? record.stamp) : record.stamp
    }

    /// Returns the cutoff, and the inventory encoded as lists of hashes.
    ///
    /// If this server may not know every valid commit, `lists` is empty and only the cutoff
    /// applies. Returns nil if the log has no records and no other log depends on the log.
    package func cutoff(
        of headers: StoredHeaders, corruption: Set<CorruptItem>, in mesh: MeshID
    ) -> (cutoff: Revocation.Cutoff, lists: [[UInt8]])? {
        let generation = log.author.generation
        guard hasRecords || nodeLogs.mustSurviveRevocation(generation, hasTimeLimit: since != nil)
        else { return nil }
        let lists =
            knowsAllCommits(headers.chain, corruption) ? inventoryLists(of: headers, in: mesh) : []
        let listHashes = lists.map(Inventory.name)
        return (
            Revocation.Cutoff(
                scope: log.scope, generation: generation, through: lastValid, lists: listHashes),
            lists
        )
    }

    /// Whether this server knows the hash of every valid commit, as an inventory requires.
    ///
    /// Returns false if the first commit is missing, or if this log or an unidentified log is
    /// corrupt. Also returns false if the cutoff shortens the log and we lack commits before the
    /// cutoff. Peers may have skipped those commits as superseded, but removing the end of the log
    /// can make their records live again.
    private func knowsAllCommits(_ chain: [CommitHeader], _ corruption: Set<CorruptItem>) -> Bool {
        guard let head = nodeLogs.heads[log.author.generation] else { return false }
        let mayBeCorrupt: Bool = corruption.contains { $0.log == nil || $0.log == log }
        guard head.firstCorrupt == nil, !mayBeCorrupt, chain.first?.first == 1 else { return false }
        // A single missing record must be a whole commit, and `next.previous` gives us that
        // commit's hash. Only a gap of two or more records can hide a commit.
        let hasGap = zip(chain, chain.dropFirst()).contains { header, next in
            header.last < lastValid && next.first > header.last + 2
        }
        return lastValid == frontier || !hasGap
    }

    /// Encodes the hashes of the valid commits, including the headers kept as proof of a fork. Each
    /// header's `previous` hash is added too, because another server may store a commit we lack.
    private func inventoryLists(of headers: StoredHeaders, in mesh: MeshID) -> [[UInt8]] {
        var valid: [Digest] = []
        for header in headers.chain + headers.evidence.map(\.header) {
            if header.first <= lastValid + 1, header.first > 1 { valid.append(header.previous) }
            if header.last <= lastValid { valid.append(header.id(in: mesh)) }
        }
        var seen: Set<Digest> = []
        return Inventory.lists(of: valid.filter { seen.insert($0).inserted })
    }
}

/// The headers that a server stores of one log: its commits, its last header and proofs of forks.
package struct StoredHeaders {
    /// In sequence order.
    package let commits: [CommitHeader]
    private let lastHeader: CommitHeader?
    fileprivate let evidence: [SignedHeader]

    package init(commits: [CommitHeader], lastHeader: CommitHeader?, evidence: [SignedHeader]) {
        (self.commits, self.lastHeader, self.evidence) = (commits, lastHeader, evidence)
    }

    fileprivate var chain: [CommitHeader] { commits + [lastHeader].compactMap(\.self) }

    /// The headers that a revocation's inventory omits; nil if there are none.
    package func revokedCommits(by inventory: Inventory, in mesh: MeshID) -> RevokedCommits? {
        func isRevoked(_ header: CommitHeader) -> Bool {
            !DocumentAdmission.holdsSignedDocuments(header.scope)
                && !inventory.lists(header.id(in: mesh))
        }
        let validEvidence = evidence.filter { !isRevoked($0.header) }
        guard chain.contains(where: isRevoked) || validEvidence.count < evidence.count else {
            return nil
        }
        return RevokedCommits(
            commits: commits.filter(isRevoked),
            lastHeader: lastHeader.flatMap { isRevoked($0) ? $0 : nil },
            validEvidence: validEvidence.count == evidence.count ? nil : validEvidence)
    }
}
