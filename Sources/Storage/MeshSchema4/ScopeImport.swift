// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// Migrates one scope (a namespace, or a site's part of it) from a schema 4 database. The converted
/// records pass the same admission checks as a peer's.
struct ScopeImport {
    private static let recordsPerTransaction = 500

    let scope: Scope
    let policy: NamespacePolicy
    let source: LegacyDatabase
    let translation: Translation
    let revocations: [LegacyRevocation]
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    private var policyID: PolicyID {
        scope.isBuiltIn ? .builtIn : policy.id(for: scope.namespace, in: store.identity.root.meshID)
    }

    /// - Returns: the number of records copied.
    func run() async throws -> Int {
        let (commits, ends) = try scan()
        for (node, ends) in ends { try await addAuthor(node, ends: ends) }
        var previous: [Author: Dot] = [:]
        var pending: [CommitsMessage] = []
        var (copied, flushed) = (0, 0)
        for commit in commits {
            let records = try records(of: commit)
            guard let last = records.last?.dot,
                let run = translation.convert(
                    records, after: previous[last.author], in: scope, policy: policyID,
                    merge: policy.merge)
            else { continue }
            previous[last.author] = last
            pending.append(run)
            copied += records.count
            if copied - flushed >= Self.recordsPerTransaction {
                try await ingest(pending)
                (pending, flushed) = ([], copied)
            }
        }
        try await ingest(pending)
        return copied
    }

    /// Finds the highest known position of each log, and orders the commits by time.
    ///
    /// The order matters if a key has several log entries. Schema 4 showed the entry with the
    /// earliest time, but the new store shows the one that arrived first.
    private func scan() throws -> (commits: [LegacyDatabase.CommitKey], ends: [NodeID: [Dot]]) {
        var ends: [Author: Dot] = [:]
        func note(_ dot: Dot) { ends[dot.author] = max(ends[dot.author] ?? dot, dot) }
        for end in try source.logEnds(in: scope) where mayWrite(end) { note(end) }
        var clocks: [Author: HybridTime] = [:]
        var commits: [(key: LegacyDatabase.CommitKey, time: HybridTime)] = []
        for key in try source.commits(in: scope) {
            let records = try records(of: key)
            guard let first = records.first else { continue }
            for dot in records.flatMap({ $0.context + [$0.dot] }) { note(dot) }
            let time = max(clocks[first.dot.author] ?? first.stamp, first.stamp)
            clocks[first.dot.author] = time
            commits.append((key, time))
        }
        commits.sort { ($0.time, $0.key.first) < ($1.time, $1.key.first) }
        return (commits.map(\.key), Dictionary(grouping: ends.values, by: \.author.node))
    }

    private func records(of commit: LegacyDatabase.CommitKey) throws -> [LegacyRecord] {
        let records = try source.records(of: commit, in: scope).filter { record in
            mayWrite(record.dot)
                && record.context.allSatisfy {
                    mayWrite($0) || store.revoked.contains($0.author.node)
                }
        }
        return scope == NamespacePolicy.scope
            ? records.compactMap(translation.withSignedPolicy) : records
    }

    private func mayWrite(_ dot: Dot) -> Bool {
        translation.certificates[dot.author.node].map { policy.admits([$0], to: scope) } ?? false
    }

    /// Stores the certificate under which a server's records are signed again, and its summaries:
    /// empty commits which declare that its later logs supersede its earlier ones.
    private func addAuthor(_ node: NodeID, ends: [Dot]) async throws {
        guard let certificate = translation.certificates[node] else { return }
        try store.certificates.add(certificate)
        guard policy.merge != .log else { return }
        // A revoked author's summary is valid only if all its revocations agree where its logs end.
        let cutoffs = Set(revocations.filter { $0.node == node }.map { $0.ends[scope] ?? [] })
        guard cutoffs.count <= 1 else { return }
        try await ingest(
            translation.summaries(of: cutoffs.first ?? ends, in: scope, policy: policyID))
    }

    private func ingest(_ messages: [CommitsMessage]) async throws {
        if messages.isEmpty { return }
        for (message, outcome) in zip(messages, try await writer.ingest(messages))
        where outcome.frontier < message.through || outcome.isFork {
            let cause = outcome.refusal?.rawValue ?? "its log is inconsistent"
            throw StoreError.unusable("a converted record of \(message.log) was rejected: \(cause)")
        }
    }
}
