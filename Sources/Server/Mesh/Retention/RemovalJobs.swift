// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshEngine
internal import MeshIndex
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust

/// Runs the background jobs that remove records: TTL expiry, retention and erasure. Each job loops
/// until cancelled. The caller starts one task per job on the store's reader thread pool.
struct RemovalJobs: Sendable {
    private static let interval: Duration = .seconds(1)
    /// How often a server with expiry timers checks whether the centre has confirmed its time.
    private static let clockInterval: Duration = .seconds(5)
    /// How long expiry must keep failing before that is reported as a health issue.
    private static let failureGrace: Duration = .seconds(3)
    private static let saveDescription: String = "save the progress of expiry"

    let scheduler: any JobScheduler
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let index: FieldIndex
    let engine: EngineHandle
    let clock: any NodeClock
    let logger: Logger

    func runExpiry() async {
        var expirer = Expirer(writer) { [clock] in clock.now }
        var lastRound = clock.now
        var failingSince: Instant?
        var isReported = false
        await scheduler.run(every: Self.interval, .fixedRate) {
            var hasFailed = true
            defer {
                failingSince = hasFailed ? failingSince ?? clock.now : nil
                let isFailing = clock.now.since(failingSince ?? clock.now) >= Self.failureGrace
                if isFailing != isReported { engine.post(.maintenance(.expiryFailing(isFailing))) }
                isReported = isFailing
                store.attempt(Self.saveDescription) { try expirer.saveProgress(isStopping: false) }
            }
            let needsClock = expirer.hasTimers && expirer.confirmedClock == nil
            if expirer.hasWork || (needsClock && clock.now.since(lastRound) >= Self.clockInterval) {
                lastRound = clock.now
                try await runRound(&expirer)
            }
            hasFailed = false
        } onFailure: {
            logger.log(.expiryFailed, "Could not expire records; trying again.", error: $0)
        }
        store.attempt(Self.saveDescription) { try expirer.saveProgress(isStopping: true) }
    }

    /// Deletes expired keys for about one `interval`. After that, `snapshot` is too old to use.
    private func runRound(_ expirer: inout Expirer) async throws {
        let snapshot: NodeSnapshot = await engine.snapshot()
        // The snapshot has no clock reading while the server shuts down.
        guard let reading = snapshot.clock else { return }
        // After a power cut, all clocks of a site may be wrong. Trust only a central server's time.
        let isTrusted = reading.isCheckedByCentre || store.identity.certificate.ticket.isCentral
        expirer.confirmedClock =
            isTrusted && reading.status == .confirmed ? (reading.wall, reading.at) : nil
        // Servers delete an expired key after different delays, to avoid duplicate tombstones.
        let turns = ExpiryTurns(
            of: store, members: snapshot.members, syncStates: snapshot.syncStates,
            uptime: clock.uptime, now: snapshot.at)
        while !Task.isCancelled, try await expirer.step(turns) {
            if clock.now.since(snapshot.at) >= Self.interval { return }
            await Task.yield()
        }
    }

    /// Removes old log entries, old tombstones and dropped namespaces.
    func runRetention() async {
        var purger = Purger(writer)
        await scheduler.run(every: Self.interval) {
            guard purger.isDue else { return }
            try purger.run(await engine.purgeConditions()) {
                try Task.checkCancellation()
                updateIndex()
            }
        } onFailure: {
            logger.log(
                .retentionFailed, "Could not remove expired records; trying again later.", error: $0
            )
        }
    }

    /// Carries out operators' orders to erase keys. A replicated receipt reports each completion.
    func runErasures(scrubbing files: FileScrub) async {
        var job = ErasureJob(writer: writer)
        // Suppose that hosts A and B share a database, and B takes over from A. B's local query
        // index may still contain keys that A erased. B must clean the index before any receipt.
        job.withholdsReceipts = true
        await scheduler.run(every: Self.interval, .backoff(limit: .seconds(60))) {
            await store.attempt("scrub the query index") {
                if job.withholdsReceipts { try await files.scrubIndexAfterTakeover() }
                job.withholdsReceipts = false
            }
            guard job.begin(outcome: files.outcome) else { return }
            while let step = try job.nextStep(pause: { try Task.checkCancellation() }) {
                switch step {
                case .awaitConsumers(let period): try await clock.sleep(for: period)
                case .updateIndex: updateIndex()
                case .scrubFiles(let batch): try await files.run(for: batch)
                case .announce(let scopes):
                    files.recordCompleted(scopes)
                    for scope in scopes {
                        logger.log(.erasureDone, "Erased records", metadata: ["scope": "\(scope)"])
                    }
                }
            }
        } onFailure: {
            logger.log(.erasureDelayed, "An erasure failed and will be retried", error: $0)
        }
    }

    /// Call this before removals are dropped from the change feed, or the index must be rebuilt.
    private func updateIndex() {
        store.attempt("update the query index") { try index.follower.catchUp() }
    }
}
