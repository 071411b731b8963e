// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Runs on a central server, and answers the sites' requests to put records back on a purge list.
///
/// A purge list names obsolete records that every replica must remove. Suppose that central server
/// A writes a list and is later revoked. The list may be discarded along with A's other writes, and
/// a stale replica could then bring the obsolete records back.
///
/// A site server that notices the loss writes a `RelistRequest` into its site's `_status` scope.
/// Central server B checks each requested record, and adds the confirmed records to B's own purge
/// list. B then deletes the request, which tells the site server that the review is over.
struct RelistReview {
    /// Limits one run, so that a flood of requests from a stolen server cannot stall retention.
    private static let requestsPerRun: Int = 256
    private static let retryMin: Duration = .seconds(2)
    private static let retryMax: Duration = .seconds(3600)

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    /// Milliseconds since 1970.
    let now: UInt64
    /// Whether a central server was revoked recently, so that its purge lists may be lost.
    let wasCentreRevoked: Bool
    /// Called between steps. It may wait, or throw to end the work.
    let pause: () throws -> Void

    /// - Returns: when to look at the remaining requests again; nil if there are none.
    /// - Throws: if a purge list overflows, but only after the other requests are reviewed.
    func run(in statusScope: Scope) throws -> Duration? {
        let states: [KeyState] = try store.list(
            statusScope, prefix: RelistRequest.keyPrefix, after: nil, limit: Self.requestsPerRun)
        var overflow: ScopePurgeLists.Overflow?
        for state in states {
            try pause()
            do { try resolve(state, in: statusScope) } catch let error as ScopePurgeLists.Overflow {
                overflow = error
            }
        }
        if let overflow { throw overflow }
        let newest: FeedPosition? = states.flatMap(\.versions).map(\.position).max()
        // Back off as the requests grow older.
        return newest.map { min(max($0.age(at: now) / 4, Self.retryMin), Self.retryMax) }
    }

    private func resolve(_ request: KeyState, in statusScope: Scope) throws {
        let puts: [StoredVersion] = request.versions.filter { $0.record.kind == .put }
        guard try puts.allSatisfy({ try review($0) }) else { return }
        let tombstone = Write(.delete, request.key, condition: .matches([request.etag]))
        try writer.purges.write([WriteRequest(scope: statusScope, writes: [tombstone])])
    }

    /// Adds the confirmed records of a request to the purge lists. Returns false if the request
    /// must stay open, because data that arrives later may confirm more records.
    private func review(_ version: StoredVersion) throws -> Bool {
        let requester: NodeID = version.dot.author.node
        let request: RelistRequest? = store.attempt("read a purge claim") {
            try RelistRequest(decoding: version.record.body)
        }
        // Close the request without action if it is stored under another node's key, or if the
        // requester was never allowed to read the scope.
        guard let request, writer.purges.mayWriteLists(request.scope),
            try version.record.key == RelistRequest.key(of: request.scope, by: requester),
            let certificate = try store.certificates.latest(of: requester),
            store.fleetConfig.state.withPastGroups(certificate).allows(.read, request.scope)
        else { return true }
        let lists: ScopePurgeLists = try writer.purges.purgeLists(of: request.scope)
        if request.dots.subtracting(lists.dots).isEmpty { return true }

        // A compromised requester could name records that are still in use. `validate` therefore
        // confirms a record in only two cases:
        // - This server once saw the record on a purge list. `ledger` holds that history.
        // - A central server was revoked recently, and this server received the record's log
        //   without the record. The record's author must also be the requester, or have left or
        //   been revoked.
        let scan = try ScopeScan(request.scope, in: store, pause: pause)
        let ledger: PurgeLedger = try store.read {
            try StoredLedger(of: request.scope, in: $0).value
        }
        var knowledge = RelistRequest.CentreKnowledge()
        knowledge.onceListed = ledger.allDots.union(lists.dots)
        knowledge.written = scan.writtenDots
        knowledge.wasCentreRevoked = wasCentreRevoked
        knowledge.stored = try scan.stored(among: request.dots.subtracting(knowledge.onceListed))
        let departures: [NodeID: [UInt8]] = try store.peers.departures()
        knowledge.eligibleAuthors = Set(request.dots.logs.keys.map(\.node)).filter {
            $0 == requester || departures[$0] != nil || store.revoked.contains($0)
        }
        knowledge.requestAge = version.position.age(at: now)
        let (confirmed, isFinal): (DotSet, Bool) = request.validate(knowledge)
        try writer.purges.write(
            lists.writes(adding: confirmed.logs, writtenCount: scan.writtenCount))
        return isFinal
    }
}
