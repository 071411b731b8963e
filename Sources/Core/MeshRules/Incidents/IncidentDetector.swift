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
    let missingRecords: MissingRecords
    let wallMilliseconds: UInt64

    static func addReads(ofOwn records: [[Record]], in scope: Scope, to reads: inout ReadSet) {
        reads.metadata.insert(lastIncompleteKey)
        for number in records.joined().compactMap({ SerialNumber($0.extensions) }) {
            reads.metadata.formUnion(SeriesAllocator.metadataKeys(of: number, in: scope))
        }
    }

    /// Dates and saves the transaction's incidents, and returns them. If the transaction added
    /// records to an incomplete database, this also updates the time under `lastIncompleteKey`.
    static func saveFindings(_ work: inout Workspace, input: RuleInput) -> Findings {
        if input.missingRecords.isExtentUnknown || !input.missingRecords.scopes.isEmpty,
            work.counts.ingested + work.counts.written > 0
        {
            work.setMetadata(lastIncompleteKey, to: Array(String(input.wallMilliseconds).utf8))
        }
        var newFindings: Findings = work.findings
        if newFindings.incidents.isEmpty { return newFindings }
        for key in newFindings.incidents.keys {
            newFindings.incidents[key]?.detectedAt = input.wallMilliseconds
        }
        var allFindings: Findings = input.unpublishedFindings
        allFindings.add(newFindings)
        work.setMetadata(Findings.metadataKey, to: allFindings.sorted.flatMap(\.encoded))
        return newFindings
    }

    /// Reports the records on both sides of a fork. Call this before either commit is removed.
    func inspect(forking admitted: AdmittedCommit, in work: inout Workspace) {
        let header: CommitHeader = admitted.commit.header
        for (version, _) in work.records(of: header.log, in: header.range) {
            work.report(.fork, version.record.key, in: header.scope, at: version.dot)
        }
        for (sequence, record) in zip(admitted.commit.sequences, admitted.records) {
            let dot = Dot(author: header.author, sequence: sequence)
            work.report(.fork, record.key, in: header.scope, at: dot)
            let live: [RecordVersion] = work.liveVersions(record.key, in: header.scope)
            if dot.author.node == node, !live.contains(where: { $0.record.stamp == record.stamp }) {
                reportIfSerialRepeated(of: record, in: header.scope, at: dot, &work)
            }
        }
    }

    /// Reports a rollback if a peer's commit has unexpectedly extended one of this node's own logs.
    func inspect(new admitted: AdmittedCommit, in work: inout Workspace) {
        guard admitted.commit.header.author.node == node else { return }
        let header: CommitHeader = admitted.commit.header
        if header.scope.isBuiltIn || missingRecords.mayAffect(header.scope) { return }
        // After a known loss, such as a deliberate restore, we expect peers to return our old
        // records. A peer that was offline may do so much later. Therefore only records written
        // after the database was last incomplete indicate a rollback.
        let stored = String(decoding: work.metadata(Self.lastIncompleteKey) ?? [], as: UTF8.self)
        // A time in the future comes from a clock that has been corrected since.
        let lastIncomplete = UInt64(stored).flatMap { $0 <= wallMilliseconds ? $0 : nil } ?? 0
        for (sequence, record) in zip(admitted.commit.sequences, admitted.records)
        where record.stamp.milliseconds > lastIncomplete {
            let dot = Dot(author: header.author, sequence: sequence)
            work.report(.rollback, record.key, in: header.scope, at: dot)
            reportIfSerialRepeated(of: record, in: header.scope, at: dot, &work)
        }
    }

    private func reportIfSerialRepeated(
        of record: Record, in scope: Scope, at dot: Dot, _ work: inout Workspace
    ) {
        guard let number = SerialNumber(record.extensions),
            SeriesAllocator.hasIssued(number, in: scope, work)
        else { return }
        work.report(.numberRepeated, record.key, in: scope, at: dot, number: number)
    }
}
