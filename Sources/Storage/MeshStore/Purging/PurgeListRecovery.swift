// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Repairs a scope's purge lists, which name the records that retention removes.
///
/// Revoking a central server can void its lists, and a stale peer could then bring deleted values
/// back. The `PurgeLedger`, this server's local history of the lists, shows which records have left
/// them and are verified to be obsolete. A central server lists those again itself. A site server
/// asks the centre to do so, in a `RelistRequest`. Meanwhile a local blocklist keeps them out.
struct ListRecovery {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let scope: Scope
    let rule: PurgeRule
    let pause: () throws -> Void

    /// - Returns: the time until it has to run again.
    func run(_ ledger: inout PurgeLedger, revokedCentres: Int) throws -> Duration {
        let generation: Int = barriers.generation
        let lists: ScopeLists = try writer.purges.lists(of: scope)
        ledger.compare(with: lists, under: rule)
        defer { barriers.set(ledger.barrier(under: rule), for: scope, generation: generation) }
        if writer.purges.mayList(scope) {
            // After a failure, the next run must still see the revocation as new.
            var updated: PurgeLedger = ledger
            try relist(&updated, in: lists, revokedCentres: revokedCentres)
            ledger = updated
        } else {
            try claim(&ledger)
        }
        guard let elapsed = ledger.timeSinceLoss(at: rule.now) else { return rule.interval }
        return [claimDelay, rule.hold].first { $0 > elapsed }.map { $0 - elapsed } ?? rule.interval
    }

    /// A site waits this long before it asks, as another central server usually relists first.
    private var claimDelay: Duration { rule.hold / 10 }
    private var barriers: PurgeBarriers { store.purging.barriers }

    private func relist(_ ledger: inout PurgeLedger, in lists: ScopeLists, revokedCentres: Int)
        throws
    {
        let mayBeForged: Bool = ledger.note(revokedCentres: revokedCentres)
        // Side lists name the log entries that expired with a future timestamp. Restore those too.
        let hasLostMisdated: Bool = !ledger.misdated.subtracting(lists.misdated).isEmpty
        guard mayBeForged || hasLostMisdated || !ledger.lost.isEmpty else { return }
        let scan = try ScopeScan(scope, in: store, pause: pause)
        // A revoked central server may have listed records that are not obsolete, and this server
        // may have copied them into its own lists. Remove those, then add back what was lost.
        if mayBeForged, let trusted = ledger.trusted(among: scan.known) {
            barriers.set(ledger.entries, for: scope, generation: barriers.generation)
            try writer.purges.write(lists.requests(keeping: trusted, knownCount: scan.knownCount))
        }
        try writer.purges.write(
            writer.purges.lists(of: scope).requests(
                adding: ledger.lost.logs, misdated: ledger.misdated, knownCount: scan.knownCount))
        ledger.compare(with: try writer.purges.lists(of: scope), under: rule)
    }

    /// Checks for an answer to the open request, and writes the next request if one is needed.
    private func claim(_ ledger: inout PurgeLedger) throws {
        let (home, node): (Scope, NodeID) = (CopyCodec.scope(at: store.site), store.author.node)
        if !ledger.claimed.isEmpty {
            let name = KeyName(scope: home, key: try PurgeClaim.key(of: scope, by: node))
            let versions: [HeldVersion] = try store.read { try $0.versions(of: name).map(\.held) }
            // The centre answers by deleting the request. So a version by this node means that it
            // is still open, and a version by a central server is the answer.
            if versions.contains(where: { $0.dot.author.node == node }) { return }
            let isAnswered: Bool = try versions.contains {
                try store.certificates.latest(of: $0.dot.author.node)?.ticket.isCentral == true
            }
            // The centre's response may have arrived, with a new list, since the lists were read.
            ledger.compare(with: try writer.purges.lists(of: scope), under: rule)
            if isAnswered { ledger.closeClaim(at: rule.now) } else { ledger.claimed = DotSet() }
        }
        guard !ledger.lost.isEmpty, ledger.timeSinceLoss(at: rule.now) ?? claimDelay >= claimDelay,
            !store.revoked.contains(node)
        else { return }
        ledger.forgetLost(outside: try ScopeScan(scope, in: store, pause: pause).known)
        guard !ledger.lost.isEmpty else { return }
        // Ask for this server's own records first. A centre that never saw the lists relists a
        // member's records only at that member's request, so other requests may depend on this one.
        let own = DotSet(ledger.lost.logs.filter { $0.key.node == node })
        let claim = PurgeClaim(firstOf: own.isEmpty ? ledger.lost : own, in: scope)
        try writer.purges.write([WriteRequest(scope: home, writes: [try claim.write(by: node)])])
        ledger.claimed = claim.entries
    }
}
