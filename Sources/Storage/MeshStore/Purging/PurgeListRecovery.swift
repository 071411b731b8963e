// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Repairs a scope's purge lists, in which central servers name the records that everyone removes.
///
/// When a central server is revoked, the purge lists that it wrote may be discarded. A stale peer
/// could then bring deleted values back. To notice the loss, each server remembers in a
/// `PurgeLedger` which records were listed. `ledger.unlistedVerified` holds the records that are
/// known to be obsolete but are no longer on any list.
///
/// A central server puts these records back on a list (*relists* them). A site server cannot write
/// lists, so it sends the central servers a `RelistRequest`. Meanwhile, the records are on a local
/// blocklist, and this server does not accept them from peers.
struct PurgeListRecovery {
    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let scope: Scope
    let rule: PurgeRule
    /// Called between steps. It may wait, or throw to end the work.
    let pause: () throws -> Void

    /// - Parameter revokedCentres: Counts revoked central servers; a rise may mean forged lists.
    /// - Returns: the time until it has to run again.
    func run(_ ledger: inout PurgeLedger, revokedCentres: Int) throws -> Duration {
        // Another revocation may discard more lists while this method runs. `lossCount` then
        // changes, and `blocklists.set` ignores the outdated blocklist that is computed below.
        let lossCount: Int = blocklists.lossCount
        let lists: ScopePurgeLists = try writer.purges.purgeLists(of: scope)
        ledger.reconcile(with: lists, under: rule)
        defer { blocklists.set(ledger.blocklist(under: rule), for: scope, lossCount: lossCount) }
        if writer.purges.mayWriteLists(scope) {
            // `relist` marks the revocation as handled. Use a copy, so that a failure is retried.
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

    /// A site server waits this long before it asks, as a central server usually relists first.
    private var requestDelay: Duration { rule.lostListTimeout / 10 }
    private var blocklists: PurgeBlocklists { store.purging.blocklists }

    private func relist(_ ledger: inout PurgeLedger, in lists: ScopePurgeLists, revokedCentres: Int)
        throws
    {
        let mayBeForged: Bool = ledger.detectPossibleForgery(revokedCentres: revokedCentres)
        // The lists also mark the expired log entries that a wrong clock had dated in the future.
        // If these marks were lost, they must be written again too.
        let hasLostFutureDated: Bool = !ledger.futureDated.subtracting(lists.futureDated).isEmpty
        guard mayBeForged || hasLostFutureDated || !ledger.unlistedVerified.isEmpty else { return }
        let scan = try ScopeScan(scope, in: store, pause: pause)
        // A revoked central server may have listed records that are still in use, and this server
        // may have copied the false entries into its own lists. Keep only the trusted entries.
        if mayBeForged, let trusted = ledger.dotsToKeepListed(among: scan.writtenDots) {
            blocklists.set(ledger.allDots, for: scope, lossCount: blocklists.lossCount)
            try writer.purges.write(lists.writes(keeping: trusted, writtenCount: scan.writtenCount))
        }
        try writer.purges.write(
            writer.purges.purgeLists(of: scope).writes(
                adding: ledger.unlistedVerified.logs, futureDated: ledger.futureDated,
                writtenCount: scan.writtenCount))
        ledger.reconcile(with: try writer.purges.purgeLists(of: scope), under: rule)
    }

    /// Checks for an answer to the open request, and writes the next request if one is needed.
    private func requestRelisting(_ ledger: inout PurgeLedger) throws {
        let statusScope: Scope = CopyCodec.statusScope(at: store.site)
        let node: NodeID = store.author.node
        if !ledger.requested.isEmpty {
            let requestKey = KeyName(
                scope: statusScope, key: try RelistRequest.key(of: scope, by: node))
            let authors: [NodeID] = try store.read {
                try $0.versions(of: requestKey).map(\.version.dot.author.node)
            }
            // A central server answers by deleting the request. While this node's version of the
            // key exists, the request is open. A version by a central server is the deletion.
            if authors.contains(node) { return }
            let isAnswered: Bool = try authors.contains {
                try store.certificates.latest(of: $0)?.ticket.isCentral == true
            }
            // The answer may have arrived, with a new list, since the lists were read.
            ledger.reconcile(with: try writer.purges.purgeLists(of: scope), under: rule)
            if isAnswered {
                ledger.closeRelistRequest(at: rule.now)
            } else {
                ledger.requested = DotSet()  // The request was lost, so ask again.
            }
        }
        let isDue: Bool = (ledger.timeSinceUnlisting(at: rule.now) ?? requestDelay) >= requestDelay
        guard isDue, !ledger.unlistedVerified.isEmpty, !store.revoked.contains(node) else { return }
        ledger.forgetUnlisted(outside: try ScopeScan(scope, in: store, pause: pause).writtenDots)
        guard !ledger.unlistedVerified.isEmpty else { return }
        // A central server that never saw the lost lists relists records only when their author
        // asks. Other servers may thus be waiting for us, so ask for our own records first.
        let ownDots = DotSet(ledger.unlistedVerified.logs.filter { $0.key.node == node })
        let request = RelistRequest(
            firstOf: ownDots.isEmpty ? ledger.unlistedVerified : ownDots, in: scope)
        try writer.purges.write([
            WriteRequest(scope: statusScope, writes: [try request.write(by: node)])
        ])
        ledger.requested = request.dots
    }
}
