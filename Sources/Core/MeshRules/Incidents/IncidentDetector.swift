// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Inspects a peer's verified commits for incidents that an operator should know of.
///
/// - A fork: one author has signed two commits with the same sequence numbers.
/// - A rollback: the peer returns this node's own writes, and the node knew of no loss.
/// - A repeated serial number. `SeriesAllocator` numbers records consecutively, as for till
///   receipts. A node that has lost a record may have issued its number again.
struct IncidentDetector {
    /// The metadata key of the last time at which the database was known to be incomplete, and was
    /// being refilled from peers.
    private static let lastIncompleteKey: String = "refilled"

    let node: NodeID
    let missing: MissingRecords
    let wall: UInt64

    static func addReads(ofOwn records: [[Record]], in scope: Scope, to reads: inout ReadSet) {
        reads.metadata.insert(lastIncompleteKey)
        for number in records.joined().compactMap({ SerialNumber($0.extensions) }) {
            reads.metadata.formUnion(SeriesAllocator.metadataKeys(of: number, in: scope))
        }
    }

    /// Dates and saves the transaction's incidents, and returns them. If the transaction added
    /// records to an incomplete database, this also updates the time under `lastIncompleteKey`.
    static func finish(_ work: inout Workspace, input: RuleInput) -> Findings {
        if input.missing.isExtentUnknown || !input.missing.scopes.isEmpty,
            work.counts.ingested + work.counts.written > 0
        {
            work.setMetadata(lastIncompleteKey, to: Array(String(input.wall).utf8))
        }
        var found: Findings = work.findings
        if found.incidents.isEmpty { return found }
        for key in found.incidents.keys { found.incidents[key]?.noticed = input.wall }
        var all: Findings = input.findings
        all.add(found)
        work.setMetadata(Findings.metadataKey, to: all.sorted.flatMap(\.encoded))
        return found
    }

    /// Reports the records on both sides of a fork. Call this before either commit is removed.
    func inspect(contested commit: AdmittedCommit, in work: inout Workspace) {
        let header: CommitHeader = commit.commit.header
        for (held, _) in work.records(of: header.log, in: header.range) {
            work.report(.fork, held.record.key, in: header.scope, at: held.dot)
        }
        for (sequence, record) in zip(commit.commit.sequences, commit.records) {
            let dot: Dot = Dot(author: header.author, sequence: sequence)
            work.report(.fork, record.key, in: header.scope, at: dot)
            let live: [HeldVersion] = work.live(record.key, in: header.scope)
            if dot.author.node == node, !live.contains(where: { $0.record.stamp == record.stamp }) {
                checkNumber(of: record, in: header.scope, at: dot, &work)
            }
        }
    }

    /// Reports a rollback if a peer's commit has unexpectedly extended one of this node's own logs.
    func inspect(new commit: AdmittedCommit, in work: inout Workspace) {
        guard commit.commit.header.author.node == node else { return }
        let header: CommitHeader = commit.commit.header
        if header.scope.isBuiltIn || missing.mayAffect(header.scope) { return }
        // Records written before a known loss, such as a deliberate restore, are no sign of a
        // rollback. A peer that was offline may send them back much later.
        let stored: String = String(
            decoding: work.metadata(Self.lastIncompleteKey) ?? [], as: UTF8.self)
        // A time in the future comes from a clock that has been corrected since.
        let lastIncomplete: UInt64 = UInt64(stored).flatMap { $0 <= wall ? $0 : nil } ?? 0
        for (sequence, record) in zip(commit.commit.sequences, commit.records)
        where record.stamp.milliseconds > lastIncomplete {
            let dot: Dot = Dot(author: header.author, sequence: sequence)
            work.report(.rollback, record.key, in: header.scope, at: dot)
            checkNumber(of: record, in: header.scope, at: dot, &work)
        }
    }

    private func checkNumber(
        of record: Record, in scope: Scope, at dot: Dot, _ work: inout Workspace
    ) {
        guard let number = SerialNumber(record.extensions),
            SeriesAllocator.hasIssued(number, in: scope, work)
        else { return }
        work.report(.numberRepeated, record.key, in: scope, at: dot, number: number)
    }
}
