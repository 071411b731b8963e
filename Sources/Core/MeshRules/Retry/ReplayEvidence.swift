// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication

/// Finds the live version that shows a replayed write, or a successor of it, to be at this server.
///
/// After a loss of records, a log's frontier no longer shows that, and an overwritten record may be
/// gone. A retry names its keys, so their live versions can take that record's place.
enum ReplayEvidence {
    /// Gives each replayed receipt of a part its `evidence`, unless one of them has none.
    ///
    /// Evidence replaces the check of the whole commit, so every write must have its own. A receipt
    /// without a dot may be that of a record which this server lacks.
    static func add(to receipts: [Receipt], of part: RequestPart, in work: Workspace) -> [Receipt] {
        guard receipts.count == part.writes.count else { return receipts }
        var result: [Receipt] = receipts
        for index in receipts.indices where receipts[index].isReplayed {
            guard let dot = receipts[index].dot,
                let live = version(covering: dot, at: index, of: part, in: work)
            else { return receipts }
            result[index].evidence = live
        }
        return result
    }

    private static func version(
        covering dot: Dot, at index: Int, of part: RequestPart, in work: Workspace
    ) -> Dot? {
        // A clone may have written another record at this position.
        let head: LogHead = work.head(LogName(scope: part.scope, author: dot.author))
        if dot.sequence >= head.forkStart ?? .max { return nil }
        if let increment = part.increment(at: index) {
            return cell(including: dot, of: increment, in: work)
        }
        let generations: ScopeGenerations = work.generations(in: part.scope)
        return work.liveVersions(part.writes[index].key, in: part.scope).first { live in
            // A write of fields has more records than the one at `dot`. Only a version of the whole
            // object supersedes all of them, and so `written` has no field name.
            if live.dot == dot { return live.merge != .fields }
            let written = Version(
                dot: dot, context: .empty, stamp: live.record.stamp, merge: live.merge)
            return live.mergeInput.supersedes(written, generations: generations)
        }?.dot
    }

    /// A later cell of the same log includes the cell at `dot`. Any other cell must list the
    /// increment, or count enough increments of that log.
    private static func cell(including dot: Dot, of increment: KeyedIncrement, in work: Workspace)
        -> Dot?
    {
        let entries: [IdempotencyEntry] = [increment.entryKeys.own, increment.entryKeys.neighbours]
            .compactMap { work.idempotencyEntry($0) }
            .filter { IncrementEntries.hasOrdinal($0, at: dot) }
        return work.liveVersions(increment.counter).first { live in
            guard let cell = live.cell else { return false }
            if live.dot.author == dot.author { return live.dot.sequence >= dot.sequence }
            return cell.lists(increment.value)
                || entries.contains { IncrementEntries.isCounted($0, among: [live]) }
        }?.dot
    }
}
