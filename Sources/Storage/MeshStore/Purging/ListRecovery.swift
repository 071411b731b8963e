// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Returns verified entries to the purge lists of a scope. `PurgeLedger` decides which.
struct ListRecovery {
    let store: Store
    let scope: Scope
    let rule: PurgeRule
    let pause: () throws -> Void

    /// - Returns: the time until it has to run again.
    func run(_ ledger: inout PurgeLedger, revokedCentres: Int) throws -> Duration {
        let lists: ScopeLists = try store.purges.lists(of: scope)
        ledger.compare(with: lists, under: rule)
        defer { store.purging.barriers.set(ledger.barrier(under: rule), for: scope) }
        if store.purges.mayList(scope) {
            try relist(&ledger, in: lists, revokedCentres: revokedCentres)
        } else {
            try claim(&ledger)
        }
        guard let elapsed = ledger.timeSinceLoss(at: rule.now) else { return rule.interval }
        return [claimDelay, rule.hold].first { $0 > elapsed }.map { $0 - elapsed } ?? rule.interval
    }

    /// A surviving central server usually lists the same entries within this time.
    private var claimDelay: Duration { rule.hold / 4 }

    private func relist(_ ledger: inout PurgeLedger, in lists: ScopeLists, revokedCentres: Int)
        throws
    {
        let suspects: DotSet? = ledger.suspects(revokedCentres: revokedCentres)
        guard suspects != nil || !ledger.lost.isEmpty || ledger.misdated != lists.misdated else {
            return
        }
        let scan = try ScopeScan(scope, in: store, pause: pause)
        if let suspects {
            store.purging.barriers.set(ledger.entries, for: scope)
            let kept: DotSet = scan.known.subtracting(suspects)
            try store.purges.write(lists.requests(keeping: kept, knownCount: scan.knownCount))
        }
        try store.purges.write(
            store.purges.lists(of: scope).requests(
                adding: ledger.lost.logs, misdated: ledger.misdated, knownCount: scan.knownCount))
        ledger.compare(with: try store.purges.lists(of: scope), under: rule)
    }

    private func claim(_ ledger: inout PurgeLedger) throws {
        let (home, node): (Scope, NodeID) = (CopyCodec.scope(at: store.site), store.author.node)
        if !ledger.claimed.isEmpty {
            let name = KeyName(scope: home, key: try PurgeClaim.key(of: scope, by: node))
            let kinds: [Record.Kind] = try store.read {
                try $0.versions(of: name).map(\.held.record.kind)
            }
            if kinds.contains(.put) { return }
            // The answer may have come with a list since the comparison.
            ledger.compare(with: try store.purges.lists(of: scope), under: rule)
            if kinds.isEmpty { ledger.claimed = DotSet() } else { ledger.closeClaim(at: rule.now) }
        }
        guard !ledger.lost.isEmpty, ledger.timeSinceLoss(at: rule.now) ?? claimDelay >= claimDelay,
            !store.revocations.isRevoked(node)
        else { return }
        ledger.forgetLost(outside: try ScopeScan(scope, in: store, pause: pause).known)
        guard !ledger.lost.isEmpty else { return }
        let claim = PurgeClaim(firstOf: ledger.lost, in: scope)
        try store.purges.write([WriteRequest(scope: home, writes: [try claim.write(by: node)])])
        ledger.claimed = claim.entries
    }
}
