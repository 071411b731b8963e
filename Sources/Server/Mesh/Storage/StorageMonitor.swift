// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshIndex
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// Maintains a running node's storage, and restarts the node to rebuild a corrupt database. It
/// recounts what a rebuild lost, and logs retried writes that arrived too late to be deduplicated.
struct StorageMonitor {
    private static let interval = Duration.seconds(1)
    /// How often a reported loss is recounted, in case another peer has returned records.
    private static let recountInterval = Duration.seconds(60)

    let storage: any StorageMaintenance
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let index: FieldIndex
    let directory: DataDirectory
    let lifecycle: Lifecycle
    let logger: Logger

    static func log(_ event: StorageEvent, to logger: Logger) {
        switch event {
        case .rebuildStarted(let corruption):
            logger.log(.databaseCorrupt, "Rebuilding the database: \(corruption.cause)")
        case .rebuildFinished(let salvaged, let repairs):
            logger.log(
                .databaseRebuilt, "The database was rebuilt",
                metadata: [
                    "records.salvaged": "\(salvaged)",
                    "commits.resigned": "\(repairs.commitsRebuilt)",
                ])
        case .localStateCorrupt(let cause, .success(let rows)):
            logger.log(
                .localStateCorrupt, "mesh.sqlite-notes was corrupt and has been replaced: \(cause)",
                metadata: ["rows.kept": "\(rows)"])
        case .localStateCorrupt(let cause, .failure(let failure)):
            logger.log(
                .localStateCorrupt,
                "mesh.sqlite-notes is corrupt and cannot be replaced (\(failure)): \(cause)")
        }
    }

    func run(on scheduler: some JobScheduler) async {
        var transactions = store.transactionCount
        var nextRecount: Instant = scheduler.now
        var unverified = 0
        var certificatesVersion: Int?
        await scheduler.run(every: Self.interval) {
            // Neither housekeeping nor a rebuild can succeed on a disk that accepts no writes.
            guard store.suspension == nil, !lifecycle.shouldStop else { return }
            let upkeep = Result {
                try storage.maintain(isIdle: transactions == store.transactionCount)
            }
            transactions = store.transactionCount
            if restartIfCorrupt() { return }
            index.maintain()
            writer.retries.reconcileDeferred()
            logUnverifiedRetries(since: &unverified)
            let version: Int = store.certificates.version
            if certificatesVersion != version {
                let noted: Void? = store.attempt("note that this server has peers", notePeers)
                if noted != nil { certificatesVersion = version }
            }
            storage.recoveryStatus.dismissIfRemoved()
            if nextRecount <= scheduler.now, !storage.recoveryStatus.awaitsRefill {
                nextRecount = scheduler.now.advanced(by: Self.recountInterval)
                store.attempt("count what a rebuild lost", store.accessScopes.finishRefill)
            }
            // An error that corruption has caused is logged elsewhere.
            if storage.corruption == nil { try upkeep.get() }
        } onFailure: {
            logger.log(.housekeepingFailed, "Database housekeeping failed: \($0)")
        }
    }

    /// Keeps a centre that loses its whole database from taking itself for a new mesh.
    private func notePeers() throws {
        guard store.identity.certificate.ticket.isCentral, !directory.hasHadPeers else { return }
        if try store.certificates.latest().count > 1 { try directory.markHasPeers() }
    }

    private func logUnverifiedRetries(since logged: inout Int) {
        let total = store.statistics.counts.retriesUnverified
        guard total > logged else { return }
        logger.log(
            .retryUnverified,
            "Writes of a neighbour arrived outside the retry window, a duplicate could not be checked or corrected, or two attempts with Mesh-Idempotency wrote different keys or amounts. Any that a client also sent to this server may have been applied twice or mixed. Check the counters and run 'meshctl conflicts'.",
            metadata: ["writes": "\(total - logged)"])
        logged = total
    }

    /// Returns whether a failure of the store is corruption, which a rebuild will repair.
    ///
    /// If the disk is too full for a rebuild, the node serves reads until `run` can restart it.
    func recoversFromFailure() -> Bool {
        guard let corruption = storage.corruption else { return false }
        if !restartIfCorrupt() {
            logger.log(
                .databaseCorrupt,
                "Refusing writes until there is disk space for a rebuild: \(corruption.cause)")
        }
        return true
    }

    /// Returns whether the node restarts to rebuild its database.
    func restartIfCorrupt() -> Bool {
        guard storage.needsRestart, let corruption = storage.corruption else {
            return false
        }
        logger.log(.databaseCorrupt, "Restarting to rebuild the database: \(corruption.cause)")
        lifecycle.requestRestart()
        return true
    }
}
