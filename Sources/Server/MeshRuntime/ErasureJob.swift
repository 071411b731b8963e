// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
internal import MeshRules
package import MeshStore

/// Performs the pending erasures, which are an operator's signed orders to destroy some keys'
/// records, and publishes receipts that confirm them.
///
/// A run first deletes the rows. Each deletion adds a notice with the key to the change feed. A key
/// may itself be personal data, so the run waits for consumers to read the notices and then deletes
/// the notices too. Finally the caller scrubs the deleted bytes from the files.
///
/// When `begin` returns true, call `nextStep` and perform each step until there is none. If a call
/// or a step throws, the next `begin` starts over.
package struct ErasureJob: Sendable {
    package typealias Batch = [(scope: Scope, erasures: ErasureSet)]

    package enum Step: Sendable {
        /// Wait this long, so that connected change-feed consumers receive the erased keys.
        case awaitConsumers(Duration)
        /// The query index has to read the feed before the feed forgets those keys.
        case updateIndex
        /// The rows are deleted, but their bytes may remain in this host's files.
        case scrubFiles(Batch)
        /// The erasures of these scopes are complete.
        case announce([Scope])
    }

    private enum Phase {
        case removeRows
        case updateIndex(Batch, feedEnd: FeedPosition)
        case forgetKeys(Batch, feedEnd: FeedPosition)
        case markDone(Batch)
        case publishReceipts
    }

    /// What the receipts say: the number of erasures, and how thoroughly this host can erase.
    private struct Goal: Equatable {
        let count: Int
        let outcome: ErasureReceipt.Outcome
    }

    private static let consumerWait: Duration = .seconds(2)
    /// After this many runs, withheld receipts are reported once as a failure.
    private static let runsBeforeFailure: Int = 10

    /// The caller sets this while local files may hold data erased by another host of the database.
    package var withholdsReceipts: Bool = false

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    /// Set while the data is erased but the receipts are withheld. It counts the runs so far.
    private var receiptWait: (goal: Goal, runs: Int)?
    private var running: (goal: Goal, phase: Phase)?
    private var completedGoal: Goal?

    package init(writer: StoreWriter) { self.writer = writer }

    /// Starts a run if one is due. It does not read the database.
    ///
    /// - Parameter outcome: how thoroughly the step `scrubFiles` can erase on this host.
    package mutating func begin(outcome: @autoclosure () -> ErasureReceipt.Outcome) -> Bool {
        let count: Int = store.purging.erasures.values.reduce(0) { $0 + $1.ids.count }
        guard count > 0 else { return false }
        let goal = Goal(count: count, outcome: outcome())
        if receiptWait?.goal != goal { receiptWait = nil }
        let phase: Phase = receiptWait == nil ? .removeRows : .publishReceipts
        running = goal == completedGoal ? nil : (goal, phase)
        return running != nil
    }

    /// Works until the caller has to act. It blocks on the disk.
    ///
    /// - Parameter pause: is called between pages of a scan, and may throw to end the run.
    package mutating func nextStep(pause: @escaping () throws -> Void) throws -> Step? {
        guard let (goal, phase) = running else { return nil }
        let eraser = Eraser(writer)
        switch phase {
        case .removeRows:
            let batch: Batch = try eraser.pending()
            if batch.isEmpty { break }
            for (scope, erasures) in batch {
                try store.purging.exclusively {
                    try eraser.removeRows(of: scope, erasures, pause: pause)
                }
                // A full disk must not keep the other scopes from being erased.
                store.attempt("withdraw an erasure receipt") {
                    try withdrawReceipt(for: scope, ifItConfirms: erasures)
                }
            }
            running = (goal, .updateIndex(batch, feedEnd: store.lastPosition))
            return .awaitConsumers(Self.consumerWait)
        case .updateIndex(let batch, let feedEnd):
            running = (goal, .forgetKeys(batch, feedEnd: feedEnd))
            return .updateIndex
        case .forgetKeys(let batch, let feedEnd):
            for (scope, _) in batch {
                try store.purging.exclusively {
                    try writer.purges.removeFeedNotices(of: scope, through: feedEnd)
                }
            }
            running = (goal, .markDone(batch))
            return .scrubFiles(batch)
        case .markDone(let batch):
            // The database stores that the work is done, so a restored backup erases again.
            for (scope, erasures) in batch { try eraser.confirm(erasures, of: scope) }
            running = (goal, .publishReceipts)
            return .announce(batch.map(\.scope))
        case .publishReceipts: break
        }
        try finish(goal)
        return nil
    }

    /// Publishes the receipts. Standby hosts that share the database have their own query indexes.
    /// A receipt also vouches for those indexes, so it is withheld until every standby has erased.
    private mutating func finish(_ goal: Goal) throws {
        running = nil
        // `leasedStore` is nil if the database is not shared, and then there are no standbys.
        let mayPublish: Bool =
            try !withholdsReceipts && (store.leasedStore?.haveStandbysErased() ?? true)
        if mayPublish {
            for (scope, receipt) in try dueReceipts(goal.outcome) {
                try receipts.publish(receipt, for: scope, using: writer)
            }
        } else if try receiptWait != nil || !dueReceipts(goal.outcome).isEmpty {
            let runs: Int = (receiptWait?.runs ?? 0) + 1
            receiptWait = (goal, runs)
            guard runs == Self.runsBeforeFailure, !withholdsReceipts else { return }
            throw StoreError.unusable(
                "the rows are deleted, but a standby is stopped or has not yet erased its query index; if it is gone for good, wipe its disk and lower store.standbys"
            )
        }
        completedGoal = goal
        receiptWait = nil
    }

    private var receipts: ErasureReceipts {
        ErasureReceipts(of: store.fleetConfig.certificate, in: store)
    }

    /// Restoring a backup can bring back data that a published receipt declares erased. In that
    /// case, this method withdraws the receipt by publishing an empty receipt in its place.
    private func withdrawReceipt(for scope: Scope, ifItConfirms erasures: ErasureSet) throws {
        let confirmed = try receipts.receipt(for: scope)?.confirmed(among: erasures.ids)
        guard confirmed?.count == erasures.ids.count else { return }
        try receipts.publish(ErasureReceipt(.scrubbed, for: []), for: scope, using: writer)
    }

    private func dueReceipts(_ outcome: ErasureReceipt.Outcome) throws -> [(Scope, ErasureReceipt)]
    {
        // Read `all` first. An erasure that arrives in between then marks its scope as pending.
        let all: [Scope: ErasureSet] = store.purging.erasures
        let pending = Set(try Eraser(writer).pending().map(\.scope))
        var due: [(Scope, ErasureReceipt)] = []
        for (scope, erasures) in all.sorted(by: { $0.key < $1.key })
        where !pending.contains(scope) {
            let receipt = ErasureReceipt(outcome, for: erasures.ids)
            if try receipts.receipt(for: scope) != receipt { due.append((scope, receipt)) }
        }
        return due
    }
}
