// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Repairs a scope's purge lists, in which central servers name the records that everyone removes.
///
/// Revoking a central server can void its lists, and a stale peer could then bring deleted values
/// back. So each server keeps a `PurgeLedger` of what was listed. Its `unlistedVerified` are the
/// records that are known to be obsolete, but are no longer on any list. A central server lists
/// them again (*relists* them), and a site server asks the centre to do so. Until then, a local
/// blocklist makes this server reject them.
struct PurgeListRecovery {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let scope: Scope
    let rule: PurgeRule
    let pause: () throws -> Void

    /// - Returns: the time until it has to run again.
    func run(_ ledger: inout PurgeLedger, revokedCentres: Int) throws -> Duration {
        // `blocklists.set` does nothing if this count changes because more lists are voided.
        let lossCount: Int = blocklists.lossCount
        let lists: ScopePurgeLists = try writer.purges.purgeLists(of: scope)
        ledger.reconcile(with: lists, under: rule)
        defer { blocklists.set(ledger.blocklist(under: rule), for: scope, lossCount: lossCount) }
        if writer.purges.mayWriteLists(scope) {
            // After a failure, the next run must still see the revocation as new.
            var updated: PurgeLedger = ledger
            try relist(&updated, in: lists, revokedCentres: revokedCentres)
            ledger = updated
        } else {
            try requestRelisting(&ledger)
        }
        guard let elapsed = ledger.timeSinceUnlisting(at: rule.now) else { return rule.interval }
        return [requestDelay, rule.lostListTimeout].first { $0 > elapsed }.map { $0 - elapsed }
            ?? rule.interval
    }

    /// A site waits this long before it asks, as another central server usually relists first.
    private var requestDelay: Duration { rule.lostListTimeout / 10 }
    private var blocklists: PurgeBlocklists { store.purging.blocklists }

    private func relist(_ ledger: inout PurgeLedger, in lists: ScopePurgeLists, revokedCentres: Int)
        throws
    {
        let mayBeForged: Bool = ledger.detectPossibleForgery(revokedCentres: revokedCentres)
        // The lists of expired entries whose timestamps were in the future may be void too.
        let hasLostFutureDated: Bool = !ledger.futureDated.subtracting(lists.futureDated).isEmpty
        guard mayBeForged || hasLostFutureDated || !ledger.unlistedVerified.isEmpty else { return }
        let scan = try ScopeScan(scope, in: store, pause: pause)
        // A revoked central server may have listed records that are not obsolete, and this server
        // may have copied them into its own lists. Remove those, then add back what was lost.
        if mayBeForged, let trusted = ledger.dotsToKeepListed(among: scan.writtenDots) {
            blocklists.set(ledger.allDots, for: scope, lossCount: blocklists.lossCount)
            try writer.purges.write(lists.writes(keeping: trusted, frontierSum: scan.frontierSum))
        }
        try writer.purges.write(
            writer.purges.purgeLists(of: scope).writes(
                adding: ledger.unlistedVerified.logs, futureDated: ledger.futureDated,
                frontierSum: scan.frontierSum))
        ledger.reconcile(with: try writer.purges.purgeLists(of: scope), under: rule)
    }

    /// Checks for an answer to the open request, and writes the next request if one is needed.
    private func requestRelisting(_ ledger: inout PurgeLedger) throws {
        let statusScope: Scope = CopyCodec.scope(at: store.site)
        let node: NodeID = store.author.node
        if !ledger.requested.isEmpty {
            let requestKey = KeyName(
                scope: statusScope, key: try RelistRequest.key(of: scope, by: node))
            let authors: [NodeID] = try store.read {
                try $0.versions(of: requestKey).map(\.version.dot.author.node)
            }
            // The centre answers by deleting the request.
            if authors.contains(node) { return }
            let isAnswered: Bool = try authors.contains {
                try store.certificates.latest(of: $0)?.ticket.isCentral == true
            }
            // The centre's response may have arrived, with a new list, since the lists were read.
            ledger.reconcile(with: try writer.purges.purgeLists(of: scope), under: rule)
            if isAnswered {
                ledger.closeRelistRequest(at: rule.now)
            } else {
                ledger.requested = DotSet()
            }
        }
        guard !ledger.unlistedVerified.isEmpty,
            ledger.timeSinceUnlisting(at: rule.now) ?? requestDelay >= requestDelay,
            !store.revoked.contains(node)
        else { return }
        ledger.forgetUnlisted(outside: try ScopeScan(scope, in: store, pause: pause).writtenDots)
        guard !ledger.unlistedVerified.isEmpty else { return }
        // Ask for the records that this server wrote first. A centre that never saw the lists takes
        // only a member's own word for its records, so other servers may be waiting for this.
        let ownDots = DotSet(ledger.unlistedVerified.logs.filter { $0.key.node == node })
        let request = RelistRequest(
            firstOf: ownDots.isEmpty ? ledger.unlistedVerified : ownDots, in: scope)
        try writer.purges.write([
            WriteRequest(scope: statusScope, writes: [try request.write(by: node)])
        ])
        ledger.requested = request.dots
    }
}
