// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshIndex
internal import MeshReplication
internal import MeshStore

/// Carries out the erasures that this server has not confirmed yet, and publishes its receipts.
struct ErasureWorker {
    /// How long connected consumers of the feed have to hear of erased keys.
    private static let noticePeriod = Duration.seconds(2)
    private static let retryMax = Duration.seconds(60)

    let node: MeshNode
    /// The number of erasures, and their outcome, when all were last found done.
    private var done: (count: Int, outcome: ErasureReceipt.Outcome)?
    private var retry: (at: ContinuousClock.Instant, pause: Duration)?

    init(node: MeshNode) { self.node = node }

    private var receipts: ErasureReceipts { ErasureReceipts(of: node.certificate, in: node.store) }

    mutating func runIfDue() async {
        let count = node.store.purging.erasures.values.reduce(0) { $0 + $1.ids.count }
        guard count > 0, retry.map({ $0.at <= .now }) ?? true else { return }
        let outcome = FileScrub(node: node).outcome
        if let done, done == (count, outcome) { return }
        do {
            try await erasePending()
            try await publishReceipts(outcome)
            (done, retry) = ((count, outcome), nil)
        } catch {
            if Task.isCancelled { return }
            if retry == nil {
                node.logger.log(
                    .erasureDelayed, "An erasure failed and will be retried",
                    metadata: ["error": "\(error)"])
            }
            let pause = min((retry?.pause ?? .seconds(1)) * 2, Self.retryMax)
            retry = (.now + pause, pause)
        }
    }

    private func erasePending() async throws {
        let (store, eraser) = (node.store, Eraser(node.store))
        let pending = try eraser.pending()
        if pending.isEmpty { return }
        for (scope, erasures) in pending {
            try eraser.removeRows(of: scope, erasures) { try Task.checkCancellation() }
            // A full disk must not keep the rest from being erased.
            try? await withdrawReceipt(for: scope, ifItConfirms: erasures)
        }
        let end = store.lastPosition
        try await Task.sleep(for: Self.noticePeriod)
        // If this fails, queries see the erased rows only until the scrub replaces the index.
        try? node.queryEngine.index.catchUp()
        try store.purges.forgetNotices(through: end)
        try await FileScrub(node: node).run(for: pending)
        // The mark is in the database itself, so a backup that has the bytes lacks the mark.
        for (scope, erasures) in pending {
            try eraser.confirm(erasures, of: scope)
            node.logger.log(.erasureDone, "Erased records", metadata: ["scope": "\(scope)"])
        }
    }

    /// After a restore, peers return a receipt that is not true of the restored files.
    private func withdrawReceipt(for scope: Scope, ifItConfirms erasures: ErasureSet) async throws {
        let confirmed = try receipts.receipt(for: scope)?.confirmed(among: erasures.ids)
        guard confirmed?.count == erasures.ids.count else { return }
        try await receipts.publish(ErasureReceipt(.scrubbed, for: []), for: scope)
    }

    private func publishReceipts(_ outcome: ErasureReceipt.Outcome) async throws {
        // In this order, an erasure that arrives in between makes its scope pending.
        let all = node.store.purging.erasures
        let pending = Set(try Eraser(node.store).pending().map(\.scope))
        for (scope, erasures) in all where !pending.contains(scope) {
            try await receipts.publish(ErasureReceipt(outcome, for: erasures.ids), for: scope)
        }
    }
}
