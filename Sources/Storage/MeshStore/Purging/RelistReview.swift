// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Restores lost entries of the purge lists at a central server, when a site asks for that.
///
/// Purge lists name the obsolete records that all replicas remove. Revoking their author can void
/// them, and the records could then return. So a site writes a `RelistRequest` ("purge claim") into
/// its `_status` scope. The centre adds the records that it can verify, and deletes the request.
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

    /// Adds the verified records to the lists. Returns false if the rest cannot be decided yet.
    private func review(_ version: StoredVersion) throws -> Bool {
        let requester: NodeID = version.dot.author.node
        let request: RelistRequest? = store.attempt("read a purge claim") {
            try RelistRequest(decoding: version.record.body)
        }
        // Refuse a request under another node's key, or for a scope its author could never read.
        guard let request, writer.purges.mayWriteLists(request.scope),
            try version.record.key == RelistRequest.key(of: request.scope, by: requester),
            let certificate = try store.certificates.latest(of: requester),
            store.fleetConfig.state.withPastGroups(certificate).allows(.read, request.scope)
        else { return true }
        let lists: ScopePurgeLists = try writer.purges.purgeLists(of: request.scope)
        if request.dots.subtracting(lists.dots).isEmpty { return true }

        // The requester may be compromised, so a record is accepted in only two cases:
        // - This server's history of the purge lists (the ledger) has the record.
        // - A central server was revoked, the record is not stored here, and its author is the
        //   requester, has left or is revoked.
        let scan = try ScopeScan(request.scope, in: store, pause: pause)
        let ledger: PurgeLedger = try store.read {
            try StoredLedger(of: request.scope, in: $0).value
        }
        var knowledge = RelistRequest.CentreKnowledge()
        knowledge.onceListed = ledger.allDots.union(lists.dots)
        (knowledge.written, knowledge.wasCentreRevoked) = (scan.writtenDots, wasCentreRevoked)
        knowledge.stored = try scan.stored(among: request.dots.subtracting(knowledge.onceListed))
        let departures: [NodeID: [UInt8]] = try store.peers.departures()
        knowledge.eligibleAuthors = Set(request.dots.logs.keys.map(\.node)).filter {
            $0 == requester || departures[$0] != nil || store.revoked.contains($0)
        }
        knowledge.requestAge = version.position.age(at: now)
        let (confirmed, isFinal): (DotSet, Bool) = request.validate(knowledge)
        try writer.purges.write(lists.writes(adding: confirmed.logs, frontierSum: scan.frontierSum))
        return isFinal
    }
}
