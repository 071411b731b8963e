// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import MeshCore
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// The reports of recent rebuilds, kept beside the database so that a restart hides no loss.
final class RecoveryJournal: RecoveryStatus {
    private static let maxReports = 16

    private let path: String
    private let disk: any DatabaseDisk
    private let reports: Mutex<[RecoveryReport]>
    private let isUnreadable: Bool

    init(of files: DatabaseFiles) {
        disk = files.disk
        path = files.journal
        let data = disk.contents(of: path)
        let stored = data.flatMap { try? JSONDecoder().decode([RecoveryReport].self, from: $0) }
        isUnreadable = data != nil && stored == nil
        reports = Mutex(stored ?? [])
    }

    /// Whether records are missing that peers may still supply.
    var awaitsRefill: Bool { reports.withLock { $0.contains(where: \.awaitsRefill) } }

    /// Whether records of one scope are missing that peers may still supply.
    func awaitsRefill(of scope: Scope) -> Bool {
        reports.withLock { reports in
            reports.lazy.filter(\.awaitsRefill).contains { report in
                report.isExtentUnknown || report.shortfalls.contains { $0.scope == "\(scope)" }
            }
        }
    }

    /// Lines for `meshctl status`. They stay until the operator removes the journal.
    var warnings: [String] {
        let dismiss = "(to dismiss: rm \(path))"
        let lines = reports.withLock { $0 }.reversed().compactMap { report in
            report.awaitsRefill
                ? "\(report.summary) and waits for peers to resend missing records (run: meshctl peers)"
                : report.loss.map { "\(report.summary): \($0) \(dismiss)" }
        }
        guard isUnreadable, disk.exists(path) else { return lines }
        return lines + ["the report of an earlier database rebuild is unreadable \(dismiss)"]
    }

    /// Forgets the reports if the operator has removed the journal.
    func dismissIfRemoved() {
        reports.withLock {
            if !$0.isEmpty, !disk.exists(path) { $0 = [] }
        }
    }

    /// Records that peers have sent what they hold, and counts what is still missing.
    ///
    /// Call again later: a peer that was unreachable may have returned more.
    /// - Returns: The losses of the rebuilds that were waiting for this.
    func finishRefill(of store: Store) throws -> [String] {
        let before = reports.withLock { $0 }
        var (updated, losses) = (before, [String]())
        for (index, old) in before.enumerated() where old.awaitsRefill || !old.lostWrites.isEmpty {
            try store.read {
                try updated[index].countLoss(of: store.identity.certificate.node, in: $0)
            }
            updated[index].isRefilled = true
            if old.awaitsRefill, let loss = updated[index].loss { losses.append(loss) }
        }
        if updated != before { try save(updated) }
        return losses
    }

    func append(_ report: RecoveryReport) throws {
        let unresolved = reports.withLock { $0 }.filter { $0.awaitsRefill || $0.loss != nil }
        try save((unresolved + [report]).suffix(Self.maxReports))
    }

    private func save(_ updated: [RecoveryReport]) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        try disk.write(Array(encoder.encode(updated)), to: path)
        reports.withLock { $0 = updated }
    }
}
