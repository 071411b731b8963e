// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshTrust

extension RuleContext {
    /// Whether clients can fail over between this node and another, whose certificates are loaded.
    func isNeighbour(_ node: NodeID, in work: Workspace) -> Bool {
        guard let own = certificates.first, let other = work.certificates(of: node).first else {
            return false
        }
        return own.ticket.sharesClients(with: other.ticket)
    }
}

/// Finds client requests that were applied both here and in a neighbour's commit.
///
/// A neighbour is a server to which this server's clients can fail over, and resend a request.
/// Duplicates are queued in `RetryRepair`, and writes that cannot be checked are counted as
/// `unverified`. Requests are also stored as idempotency entries, to recognise later retries.
struct RetryInspector {
    let author: LocalAuthor

    /// Examines a commit before its records are merged.
    func inspect(
        _ admitted: AdmittedCommit, isFromNeighbour: Bool, in work: inout Workspace,
        retries: inout RetryRepair
    ) {
        let scope: Scope = admitted.commit.header.scope
        // When a late retry overwrites a value, the value's author writes the value again as a
        // `Reassertion`. The reassertion may overwrite a newer local value, so check the key.
        for record in admitted.records where record.extensions[Reassertion.tag] != nil {
            retries.valueKeys.insert(KeyName(scope: scope, key: record.key))
        }
        guard isFromNeighbour, !scope.isBuiltIn else { return }
        guard
            admitted.merge == .counter
                || admitted.records.contains(where: { $0.extensions[RequestInfo.tag] != nil })
        else { return }
        let nextLocalDot: Dot = author.dotAfterHead(of: scope, in: work)
        // A `RetryDetection` holds a copy of `work`, so create a temporary for each use. Keeping
        // the value in a variable would make the next change of `work` trigger a copy-on-write.
        let detection: (Workspace) -> RetryDetection = {
            RetryDetection(admitted: admitted, work: $0, nextLocalDot: nextLocalDot)
        }
        if admitted.merge == .counter {
            inspectCounters(of: scope, using: detection, in: &work, retries: &retries)
        } else {
            let attemptsByID = detection(work).attemptsByID
            let unverified: Int = detection(work).findDuplicateRequests(attemptsByID, for: &retries)
            let differing: Int = KeyOnlyRequest.storeAll(of: admitted, in: &work)
            work.counts.retriesUnverified += unverified + differing
            NeighbourRequest.storeAll(of: admitted, attemptsByID: attemptsByID, in: &work)
        }
    }

    /// Each server keeps its own record of a counter, a *cell*, which lists its recent increments.
    private func inspectCounters(
        of scope: Scope, using detection: (Workspace) -> RetryDetection, in work: inout Workspace,
        retries: inout RetryRepair
    ) {
        var previousCells: RetryDetection.LastCells = [:]
        let increments = detection(work).findIncrements(after: &previousCells, for: &retries)
        // After a restore, peers send back this node's own commits. These commits may already have
        // subtracted some duplicates. Mark the duplicates, to avoid subtracting them twice.
        for (key, increment, dot) in detection(work).possiblyCancelledIncrements {
            work.storeIdempotencyEntry(
                IncrementEntries.localKey(increment.id, of: key, in: scope),
                IncrementEntries.cancelled(
                    IncrementEntries.entry(increment, at: dot), at: author.stamp))
        }
        work.counts.retriesUnverified += increments.unverified
        // Remember the new increments, as a retry may come after they have dropped out of the cell.
        for new in increments.new {
            work.storeIdempotencyEntry(
                IncrementEntries.neighbourKey(new.increment.id, of: new.key, in: scope),
                IncrementEntries.entry(new.increment, at: new.dot, ordinal: new.ordinal))
        }
    }
}
