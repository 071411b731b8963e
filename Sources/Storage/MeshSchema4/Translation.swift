// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshTrust

/// Maps schema 4 records and revocations to the current formats, without I/O.
///
/// Each server converts its own database. Servers hold different subsets of the records, but must
/// all produce the same commit for the same record. A commit normally includes the hash of the
/// previous commit, which a server may lack. Peers do not check that hash across a gap in the
/// sequence numbers. So record `n` becomes a separate commit at sequence `2n + 1`, and the even
/// numbers stay unused. Sequence 1 is an empty commit that opens the log.
///
/// The commits are signed by an `ArchiveIdentity`, which stands in for the original author. Its key
/// is derived from the operator's keys.
struct Translation {
    private let keys: Schema4Migration.Keys
    private var archives: [NodeID: ArchiveIdentity] = [:]
    /// The certificate of each archive identity, by original server.
    private(set) var certificates: [NodeID: Certificate] = [:]

    private var mesh: MeshID { keys.root.meshID }

    init(servers: [Certificate], keys: Schema4Migration.Keys) {
        self.keys = keys
        for server in servers {
            let archive = ArchiveIdentity(of: server.node, keys: keys)
            archives[server.node] = archive
            certificates[server.node] = archive.certificate(replacing: server.ticket)
        }
    }

    private func archive(of node: NodeID) -> ArchiveIdentity {
        archives[node] ?? ArchiveIdentity(of: node, keys: keys)
    }

    private func convertedDot(of old: Dot) -> Dot {
        let author = Author(
            node: archive(of: old.author.node).node,
            generation: WriterGeneration(random: old.author.generation.value))
        // Bounded: `min` caps a forged sequence number at a quarter of the maximum before doubling.
        return Dot(author: author, sequence: 2 * min(old.sequence, Dot.sequenceMax / 4) + 1)
    }

    /// Converts consecutive live records of one log. `previous` is the last one already converted.
    func convert(
        _ records: [LegacyRecord], after previous: Dot?, in scope: Scope, policy: PolicyID,
        merge: MergeKind
    ) -> CommitsMessage? {
        guard let last = records.last?.dot else { return nil }
        let (end, key) = (convertedDot(of: last), archive(of: last.author.node).key)
        let opening = CommitHeader(
            scope: scope, author: end.author, first: 1, count: 1, previous: .zero,
            root: Blake2b.hash([]), policy: policy)
        let openingID = opening.id(in: mesh)
        // A record must overwrite the versions of its key in the same server's earlier logs. A
        // record overwrites whatever its causal context covers. `summaries` orders the earlier logs
        // before this log, so adding the start of this log to the context covers them all.
        let ownLogStart = merge == .log ? [] : [Dot(author: end.author, sequence: 1)]
        let commits = records.map { old in
            let bytes = Record(
                kind: old.kind, stamp: old.stamp, key: old.key,
                context: Context(ownLogStart + old.context.map(convertedDot)),
                contentType: old.contentType,
                body: old.body
            ).encoded
            return Commit(
                signing: [bytes], ids: [Record.id(of: bytes, in: mesh)], scope: scope,
                author: end.author, first: convertedDot(of: old.dot).sequence, previous: openingID,
                policy: policy, key: key, mesh: mesh)
        }
        return CommitsMessage(
            scope: scope, author: end.author, after: previous.map(convertedDot)?.sequence ?? 0,
            through: end.sequence,
            commits: (previous == nil ? [emptyCommit(opening, key)] : []) + commits
        )
    }

    /// Returns summaries: empty commits that list a server's logs in order, each with its end.
    ///
    /// In schema 4, a server's later log implicitly superseded its earlier ones. Now a summary must
    /// declare that order (the *lineage*). Summaries merge, so servers that know different log ends
    /// do not contradict each other.
    func summaries(of ends: [Dot], in scope: Scope, policy: PolicyID) -> [CommitsMessage] {
        guard let node = ends.first?.author.node else { return [] }
        let archive = archive(of: node)
        let lineage = ends.sorted().map(convertedDot).map {
            LineageEntry(generation: $0.author.generation, through: $0.sequence)
        }
        return Self.pairings(of: lineage).map { part in
            // A summary's author depends on its content. A revocation must name the same author
            // without knowing the namespace's policy, so derive it with a fixed policy.
            let author = CommitHeader(
                summarising: part, of: archive.node, in: scope, policy: .builtIn
            )
            .author
            let header = CommitHeader(
                scope: scope, author: author, first: 1, count: 1, previous: .zero, root: .zero,
                policy: policy, inherits: part)
            return CommitsMessage(
                scope: scope, author: author, after: 0, through: 1,
                commits: [emptyCommit(header, archive.key)])
        }
    }

    /// Splits the logs into lists that each fit into one summary. Order is not transitive across
    /// summaries, so every pair of logs must appear together in some list.
    private static func pairings(of lineage: [LineageEntry]) -> [[LineageEntry]] {
        if lineage.count <= CommitHeader.inheritsMax { return [lineage] }
        let half = CommitHeader.inheritsMax / 2
        let blocks = lineage.chunks(of: half).map { Array($0) }
        return blocks.indices.flatMap { later in blocks[..<later].map { $0 + blocks[later] } }
    }

    private func emptyCommit(_ header: CommitHeader, _ key: SigningKey) -> Commit {
        Commit(
            header: header, signature: key.sign(header.encoded, for: .commit, in: mesh),
            proof: CommitProof(noneOf: header), records: [])
    }

    /// Revokes the server entirely, and its archive identity from the original cutoffs on.
    func revocations(for old: LegacyRevocation) -> [Revocation] {
        let cutoffs = old.ends.flatMap { scope, ends in
            let summaries = summaries(of: ends, in: scope, policy: .builtIn)
            return (ends.map(convertedDot) + summaries.map { Dot(author: $0.author, sequence: 1) })
                .map {
                    Revocation.Cutoff(
                        scope: scope, generation: $0.author.generation, through: $0.sequence)
                }
        }
        func sign(_ node: NodeID, _ cutoffs: [Revocation.Cutoff]) -> [Revocation] {
            Revocation.parts(of: cutoffs, reason: old.reason).map {
                Revocation(
                    of: node, created: old.created, reason: old.reason, span: $0.span,
                    cutoffs: $0.cutoffs, key: keys.revoke, mesh: mesh)
            }
        }
        return sign(archive(of: old.node).node, cutoffs) + sign(old.node, [])
    }

    /// Signs the policy in a record of `_mesh`; nil if malformed. Other records are unchanged.
    func withSignedPolicy(in old: LegacyRecord) -> LegacyRecord? {
        guard let namespace = NamespacePolicy.namespace(of: old.key) else { return old }
        guard let policy = try? NamespacePolicy(decoding: old.body) else { return nil }
        // In schema 4, the earliest policy of a namespace wins. In the current format, the latest
        // policy wins. Subtracting the timestamp from `latest` reverses the order, and dividing by
        // 4 keeps the result positive. `latest` is in 2004, so any newly signed policy wins.
        let latest: UInt64 = 1 << 40
        // Bounded: the amount subtracted is at most `latest`.
        let created = latest - min(old.stamp.milliseconds / 4, latest)
        var signed = old
        signed.body =
            PolicyDocument(of: namespace, policy, created: created, key: keys.enrol, mesh: mesh)
            .encoded
        return signed
    }
}
