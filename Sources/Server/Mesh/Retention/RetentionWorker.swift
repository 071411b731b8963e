// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshIndex
internal import MeshReplication
internal import MeshRuntime
internal import MeshStore

/// Runs erasures and retention in the background, on a reader thread.
struct RetentionWorker: Sendable {
    private static let interval: Duration = .seconds(1)

    let store: Store
    let index: FieldIndex
    let files: FileScrub
    let engine: EngineHandle
    let clock: NodeClock
    let logger: Logger

    /// Runs until the task is cancelled.
    func run() async {
        var (erasures, purger) = (ErasureJob(store: store), Purger(store))
        var lastFailure: String?
        erasures.holdsReceipts = true
        while !Task.isCancelled {
            try? await Task.sleep(for: Self.interval, tolerance: Self.interval)
            if erasures.holdsReceipts, await files.finishInherited() {
                erasures.holdsReceipts = false
            }
            if erasures.begin(outcome: files.outcome, now: clock.now) { await erase(&erasures) }
            guard purger.isDue, !Task.isCancelled else { continue }
            do {
                try purger.run(await engine.purgeEvidence()) {
                    try Task.checkCancellation()
                    // An index is rebuilt if it misses the removals that the feed forgets.
                    store.attempt("update the query index") { try index.catchUp() }
                }
                lastFailure = nil
            } catch {
                guard !Task.isCancelled, lastFailure != "\(error)" else { continue }
                lastFailure = "\(error)"
                logger.log(
                    .retentionFailed, "Could not remove expired records; trying again later.",
                    metadata: ["error": "\(error)"])
            }
        }
    }

    private func erase(_ job: inout ErasureJob) async {
        do {
            while let step = try job.nextStep(pause: { try Task.checkCancellation() }) {
                try await perform(step)
            }
        } catch {
            guard !Task.isCancelled, job.fail(now: clock.now) else { return }
            logger.log(
                .erasureDelayed, "An erasure failed and will be retried",
                metadata: ["error": "\(error)"])
        }
    }

    private func perform(_ step: ErasureJob.Step) async throws {
        switch step {
        case .awaitConsumers(let period): try await Task.sleep(for: period)
        case .updateIndex:
            // After a failure, queries see the erased rows only until the scrub replaces the index.
            store.attempt("update the query index") { try index.catchUp() }
        case .scrubFiles(let batch): try await files.run(for: batch)
        case .announce(let scopes):
            files.noteConfirmed(scopes)
            for scope in scopes {
                logger.log(.erasureDone, "Erased records", metadata: ["scope": "\(scope)"])
            }
        }
    }
}
