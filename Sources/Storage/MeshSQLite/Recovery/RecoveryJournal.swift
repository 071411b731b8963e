// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import Synchronization

/// Stores the reports of recent database rebuilds in a file, so that a restart hides no loss.
///
/// A rebuild can leave *gaps* in this server's own logs: sequence numbers without a record. Each
/// counts as a possibly lost write. The reports shrink as peers resend records (the *refill*).
final class RecoveryJournal: RecoveryStatus {
    private struct Published {
        var reports: [RecoveryReport] = []
        var missing = MissingRecords()
    }

    private static let maxReports = 16

    private let path: String
    private let disk: any DatabaseDisk
    private let node: NodeID
    /// Held while the file is written, so that concurrent changes are not lost.
    private let reports: Mutex<[RecoveryReport]>
    /// A copy for API requests, which must not wait for the disk.
    private let published = Mutex(Published())
    private let isUnreadable: Bool

    init(of files: DatabaseFiles, node: NodeID) {
        self.node = node
        disk = files.disk
        path = files.journal
        let data = disk.contents(of: path)
        let stored = data.flatMap { try? JSONDecoder().decode([RecoveryReport].self, from: $0) }
        isUnreadable = data != nil && stored == nil
        reports = Mutex(stored ?? [])
        publish(stored ?? [])
    }

    var awaitsRefill: Bool { published.withLock { $0.reports.contains(where: \.awaitsRefill) } }

    var missing: MissingRecords { published.withLock { $0.missing } }

    /// Lines for `meshctl status`. They stay until the operator removes the journal.
    var warnings: [String] {
        let dismiss = "(to dismiss: rm \(path))"
        let lines = published.withLock { $0.reports }.reversed().compactMap { report in
            report.awaitsRefill
                ? "\(report.summary) and waits for peers to resend missing records (run: meshctl peers)"
                : report.loss.map { "\(report.summary): \($0) \(dismiss)" }
        }
        guard isUnreadable, disk.exists(path) else { return lines }
        return lines + ["the report of an earlier database rebuild is unreadable \(dismiss)"]
    }

    func dismissIfRemoved() {
        reports.withLock {
            guard !$0.isEmpty, !disk.exists(path) else { return }
            $0 = []
            publish([])
        }
    }

    /// Records that a peer lacks a log after `sequence`. Call before the log is sent to it.
    func peerLacks(_ log: LogName, after sequence: UInt64) throws {
        guard missing.ownWrites[log] != nil else { return }
        try updateGaps(in: { $0 == log.scope }) { gaps in
            // `life` is the file's name for the writer generation, which identifies the log.
            guard gaps.life == log.author.generation.value else { return }
            gaps.sentAfter = min(gaps.sentAfter ?? .max, sequence)
        }
    }

    /// Call when a comparison shows that a peer holds the same records in some scopes. The peer
    /// then has the same gaps. If the peer received a gap's range before the rebuild, the
    /// corruption did not cause the gap, so the gap no longer counts as lost.
    func peerAgrees(on isEqual: (Scope) throws -> Bool) throws {
        guard !missing.ownWrites.isEmpty else { return }
        try updateGaps(in: isEqual) { $0.removeHarmlessGaps() }
    }

    func didRefill(_ scopes: Set<Scope>) { published.withLock { $0.missing.refilled = scopes } }

    func harmlessHoles(in log: LogName) -> SequenceSet {
        let current: Published = published.withLock { $0 }
        let holes: [RecoveryReport.LogGaps] = current.reports
            .filter { !$0.awaitsRefill && !$0.isExtentUnknown }
            .flatMap { $0.ownHoles?["\(log.scope)"] ?? [] }
            .filter { $0.log(of: node, in: log.scope) == log }
        return SequenceSet(holes.flatMap(\.ranges))
            .subtracting(SequenceSet(current.missing.ownWrites[log] ?? []))
    }

    /// Records that peers have sent what they hold, and counts what is still missing.
    ///
    /// Call again later: a peer that was unreachable may have returned more.
    /// - Returns: The losses of the rebuilds that were waiting for this.
    func finishRefill(of store: StoreReader) throws -> [String] {
        let needsRecount = { (report: RecoveryReport) in
            report.awaitsRefill || !report.lostWrites.isEmpty
        }
        guard published.withLock({ $0.reports }).contains(where: needsRecount) else { return [] }
        var losses: [String] = []
        try store.read { snapshot in
            try update { reports in
                for (index, old) in reports.enumerated() where needsRecount(old) {
                    try reports[index].countLoss(of: node, in: snapshot)
                    reports[index].isRefilled = true
                    if old.awaitsRefill, let loss = reports[index].loss { losses.append(loss) }
                }
            }
        }
        return losses
    }

    func append(_ report: RecoveryReport) throws {
        try update { reports in
            let unresolved = reports.filter { $0.awaitsRefill || $0.loss != nil }
            reports = (unresolved + [report]).suffix(Self.maxReports)
        }
    }

    private func updateGaps(
        in isSelected: (Scope) throws -> Bool, _ change: (inout RecoveryReport.LogGaps) -> Void
    ) throws {
        // Replication must go on when the disk is full, so a failed write is not repeated.
        try update(survivesFailure: true) { reports in
            for index in reports.indices { try reports[index].updateGaps(in: isSelected, change) }
        }
    }

    /// - Parameter survivesFailure: Whether the change stays in memory if it cannot be written.
    private func update(
        survivesFailure: Bool = false, _ change: (inout [RecoveryReport]) throws -> Void
    ) throws {
        try reports.withLock { reports in
            var updated = reports
            try change(&updated)
            guard updated != reports else { return }
            defer { publish(reports) }
            if survivesFailure { reports = updated }
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            try disk.write(Array(encoder.encode(updated)), to: path)
            reports = updated
        }
    }

    private func publish(_ reports: [RecoveryReport]) {
        var missing = MissingRecords()
        for report in reports { report.add(to: &missing, of: node) }
        published.withLock { [missing] published in
            let refilled: Set<Scope> = published.missing.refilled
            published = Published(reports: reports, missing: missing)
            published.missing.refilled = refilled
        }
    }
}
