// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshCore
internal import MeshIdentity
internal import MeshIndex
internal import MeshReplication
internal import MeshStore

/// Removes the traces of erased records from the activity log, query index and database files.
struct FileScrub {
    /// The pause after a long read has blocked a step.
    private static let blockedPause = Duration.seconds(2)

    let storage: any StorageMaintenance
    let store: StoreReader
    let directory: DataDirectory
    let index: FieldIndex
    let activityLog: ActivityLog
    let clock: any NodeClock

    var outcome: ErasureReceipt.Outcome {
        if access(directory.migrationBackup, F_OK) == 0 { return .backupRemains }
        return storage.residueRemoval == nil ? .rowsDeleted : .scrubbed
    }

    /// Applies to this host's query index the erasures that ran while another host was the writer
    /// of the shared store.
    func scrubIndexAfterTakeover() async throws {
        if store.leasedStore != nil { try await IndexScrub(of: index.follower).run() }
    }

    /// Records the erasures completed here, so that `scrubIndexAfterTakeover` skips them.
    func recordCompleted(_ scopes: [Scope]) {
        store.attempt("record an erasure in the query index") {
            try IndexScrub(of: index.follower).noteErased(Set(scopes.map(\.namespace)))
        }
    }

    func run(for erased: [(scope: Scope, erasures: ErasureSet)]) async throws {
        for (scope, erasures) in erased {
            activityLog.redactKeys(in: scope.namespace) {
                erasures.firstSurvivingStamp(of: $0) != nil
            }
        }
        for namespace in Set(erased.map(\.scope.namespace)).sorted() {
            await index.cancelScans(of: namespace)
            try await IndexRebuild(of: namespace, in: index.follower).run()
        }
        guard let removal = storage.residueRemoval else { return }
        var step = ResidueStep.start
        while step != .finished {
            let began: Duration = clock.uptime
            let next = try removal.removeResidue(step)
            step = next ?? step
            // Pause for as long as the step took, to leave half of the disk's time to clients.
            try await clock.sleep(for: next == nil ? Self.blockedPause : clock.uptime - began)
        }
    }
}
