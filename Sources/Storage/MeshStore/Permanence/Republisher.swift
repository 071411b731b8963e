// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust
internal import Synchronization

/// Rewrites the permanent records that the logs have lost, and copies them to other sites.
///
/// A permanent record, such as an erasure or a policy, must stay in force even if its log is
/// revoked or rolled back. Each server therefore also keeps these records in a `PermanentSet`.
///
/// A record that concerns only site A is stored on few servers. As a backup, the centre writes a
/// *copy* of the record into a scope of site B. B's servers never see the original, so their entry
/// has no `originalPosition`. If the record revokes an access token, a central server must sign
/// (*endorse*) the copy.
package final class Republisher: Sendable {
    /// `source` is the scope of the permanent record that `request` rewrites or copies.
    private typealias PlannedWrite = (source: Scope, request: WriteRequest)

    private struct Pass {
        let placement: RecordPlacement
        let now: Instant
        var writes: [PlannedWrite] = []
        /// How many more records or copies the pass may handle.
        var budget: Int = 256
    }

    /// This changes whenever an input of the placement does.
    private struct PlacementVersion: Equatable {
        /// Raised whenever a server is revoked, and by the hourly full check.
        let recheckVersion: Int
        let certificatesVersion: Int
        let fleetChangeCount: Int
        let departed: Set<NodeID>
    }

    private static let failureRetry: Duration = .seconds(30)

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let schedule: Mutex<RepublishSchedule> = Mutex(RepublishSchedule())
    /// Building a placement reads every certificate, so the passes of one backlog share it.
    private let cachedPlacement: Mutex<(version: PlacementVersion, placement: RecordPlacement?)?> =
        Mutex(nil)

    package init(writer: StoreWriter) { self.writer = writer }

    /// Returns the next pass if one is due, and does no I/O itself. The pass blocks on the disk.
    package func nextPass(now: Instant) -> (@Sendable () -> Void)? {
        let scopes: [Scope]? = schedule.withLock { schedule in
            let isNewPeriod: Bool = schedule.startsPeriod(at: now)
            let (scopesToCheck, recheckVersion): (Set<Scope>, Int) = store.permanentSet.withLock {
                if isNewPeriod { $0.requestFullCheck() }
                return ($0.takeScopesToCheck(), $0.recheckVersion)
            }
            schedule.add(scopesToCheck, at: now)
            // The failure of the disk is reported elsewhere, and the scopes stay due.
            return store.writeRefusal == nil
                ? schedule.begin(at: now, recheckVersion: recheckVersion) : nil
        }
        guard let scopes else { return nil }
        return { self.run(scopes, now: now) }
    }

    private func run(_ scopes: [Scope], now: Instant) {
        let didSave: Bool =
            store.attempt("store the permanent records", store.permanentRecords.save) != nil
        let writes: [PlannedWrite]? = store.attempt("find lost permanent records") {
            try missingWrites(for: scopes, now: now)
        }
        if !schedule.withLock({ $0.hasScheduledScopes }) { cachedPlacement.withLock { $0 = nil } }
        let retryTime: Instant = now.advanced(by: Self.failureRetry)
        schedule.withLock {
            if !didSave || writes == nil { $0.startOver(scopes, at: retryTime) }
            $0.end(submitting: writes?.count ?? 0)
        }
        for (source, request) in writes ?? [] {
            writer.write(request) { [self] result in
                switch result {
                // Not an error: the server is leaving the mesh. It retries in case it stays.
                case .failure(.leaving): break
                default: store.reportUnlessExists(result, of: "republish a permanent record")
                }
                schedule.withLock {
                    if case .failure = result { $0.startOver([source], at: retryTime) }
                    $0.writeCompleted()
                }
            }
        }
    }

    private func missingWrites(for scopes: [Scope], now: Instant) throws -> [PlannedWrite] {
        guard let placement = try placement(for: scopes) else { return [] }
        var pass = Pass(placement: placement, now: now)
        for scope in scopes {
            let isSkipped: Bool = pass.budget == 0
            if !isSkipped { try check(scope, &pass) }
            guard pass.budget == 0 else { continue }
            // The scope that has used up the budget continues after those that had no turn.
            schedule.withLock {
                $0.add([scope], at: isSkipped ? now : now.advanced(by: .nanoseconds(1)))
            }
        }
        return pass.writes
    }

    /// Returns nil if this server is revoked.
    private func placement(for scopes: [Scope]) throws -> RecordPlacement? {
        let ownCertificate: Certificate = store.identity.certificate
        guard !store.revoked.contains(ownCertificate) else { return nil }
        // Every server stores policies and fleet changes, so they need no list of the sites.
        if ownCertificate.ticket.isCentral, scopes.contains(where: { $0.audience != .all }) {
            return try placementAmongSites()
        }
        return RecordPlacement(
            ownCertificates: store.certificates.own, fleet: store.fleetConfig.state,
            allCertificates: [], isGone: { _ in false })
    }

    private func placementAmongSites() throws -> RecordPlacement? {
        let fleet: FleetState = store.fleetConfig.state
        let version = PlacementVersion(
            recheckVersion: store.permanentSet.withLock { $0.recheckVersion },
            certificatesVersion: store.certificates.version, fleetChangeCount: fleet.changes.count,
            departed: Set(try store.peers.departures().keys))
        if let last = cachedPlacement.withLock({ $0 }), last.version == version {
            return last.placement
        }
        let placement: RecordPlacement? = RecordPlacement(
            ownCertificates: store.certificates.own, fleet: fleet,
            allCertificates: try store.certificates.all()
        ) { version.departed.contains($0.node) || store.revoked.contains($0) }
        cachedPlacement.withLock { $0 = (version, placement) }
        return placement
    }

    private func check(_ scope: Scope, _ pass: inout Pass) throws {
        // Every server stores the changes to the fleet's configuration, so no copies are needed. If
        // the database has as many changes as `permanentSet`, no change was lost either. Corrupt
        // rows are left to the `Scrubber`.
        if FleetChange.scopes.contains(scope),
            store.permanentSet.withLock({ set in
                FleetChange.scopes.reduce(0) { $0 + set.count(in: $1) }
            }) == store.fleetConfig.storedCount
        {
            return
        }
        let now: Instant = pass.now
        let isCatchingUp: Bool = store.accessScopes.missingRecords.mayAffect(scope)
        let isPostponed: Bool = isCatchingUp && schedule.withLock { $0.postpone(scope, now: now) }
        // While the database catches up, peers may still resend a missing original. Meanwhile,
        // check only the entries for which this server has never had an original.
        let entries: [PermanentSet.Entry] = store.permanentSet.withLock { $0.all(in: scope) }
            .filter { !isPostponed || $0.originalPosition == nil }
        let (missing, orphans) = try findMissingAndOrphans(entries)
        // 1. Write each lost record into its scope again. If this site may not write to that scope,
        // wait for the centre to rewrite the record, and then send the centre a copy.
        let toRewrite: [PermanentRecord] = missing.filter { !orphans.contains($0) }
        if let target = pass.placement.targetIfLost(in: scope),
            target == .original
                || schedule.withLock({
                    $0.maySendToCentre(scope, hasLostRecords: !toRewrite.isEmpty, now: now)
                })
        {
            for record in toRewrite where pass.budget > 0 {
                if try addWrite(record, at: target, to: &pass) { pass.budget -= 1 }
            }
        }
        // 2. Continue copying to backup sites, and to sites that have left the scope's group.
        for target in isPostponed ? [] : pass.placement.copies(for: scope) {
            let copiedCount: Int = schedule.withLock { $0.copiedCounts[scope]?[target] ?? 0 }
            let next: ArraySlice = entries.dropFirst(copiedCount).prefix(pass.budget)
            for entry in next where !orphans.contains(entry.record) {
                _ = try addWrite(entry.record, at: target, to: &pass)
            }
            pass.budget -= next.count
            schedule.withLock {
                $0.copiedCounts[scope, default: [:]][target] = copiedCount + next.count
            }
        }
        // 3. Forget the orphans whose original was once stored here and has been removed.
        guard !isCatchingUp else { return }
        store.permanentSet.withLock { set in
            let toForget: [PermanentRecord] = missing.filter {
                orphans.contains($0) && set[$0]?.originalPosition != nil
            }
            set.remove(toForget, from: scope)
        }
    }

    /// Finds the records that are in no log, and the *orphans*: revocations of unknown tokens.
    ///
    /// A thief can use a stolen server to create and revoke any number of tokens. Revoking that
    /// server removes the tokens. Orphans are not republished, so the revocations disappear too.
    ///
    /// If this server has only a copy of a revocation, the token may exist at an offline site. Such
    /// a revocation is an orphan only on a central server, and only if the endorser was revoked.
    private func findMissingAndOrphans(
        _ entries: [PermanentSet.Entry]
    ) throws -> (missing: [PermanentRecord], orphans: Set<PermanentRecord>) {
        try store.read { snapshot in
            var (missing, orphans): ([PermanentRecord], Set<PermanentRecord>) = ([], [])
            for entry in entries {
                let record: PermanentRecord = entry.record
                if !record.isAmong(try snapshot.versions(of: record.name).map(\.version)) {
                    missing.append(record)
                }
                // A central server keeps `endorsement` only if the endorser was already revoked
                // when the copy arrived. See `PermanentRecords.entry(for:)`.
                let hasRevokedEndorser: Bool =
                    entry.endorsement != nil && store.identity.certificate.ticket.isCentral
                if entry.originalPosition != nil || hasRevokedEndorser,
                    let token = record.revokedToken,
                    try snapshot.versions(of: token).isEmpty
                {
                    orphans.insert(record)
                }
            }
            // A token in a corrupt row only seems unknown, so report no orphans after corruption.
            return (missing, snapshot.corruptItems.isEmpty ? orphans : [])
        }
    }

    /// Adds a write to the pass. Returns false for a copy that is already stored or unverifiable.
    private func addWrite(
        _ record: PermanentRecord, at target: RecordPlacement.Target, to pass: inout Pass
    ) throws -> Bool {
        var (scope, write): (Scope, Write) = (record.name.scope, record.write)
        if let site = target.site {
            scope = CopyCodec.statusScope(at: site)
            guard let copy = verifiableCopy(of: record) else { return false }
            write = try CopyCodec.write(of: copy)
            let name = KeyName(scope: scope, key: write.key)
            let bodies = try store.read { try $0.versions(of: name).map(\.version.record.body) }
            let root: RootDocument = store.identity.root
            if bodies.contains(where: { copy.isMadeRedundant(by: $0, under: root) }) {
                return false
            }
        }
        pass.writes.append((record.name.scope, WriteRequest(scope: scope, writes: [write])))
        return true
    }

    /// Returns nil if the record needs an endorsement that this server can neither give nor relay.
    private func verifiableCopy(of record: PermanentRecord) -> RecordCopy? {
        guard record.kind == .tokenRevocation else { return RecordCopy(record) }
        let ownCertificate: Certificate = store.identity.certificate
        if RecordCopy.mayEndorse(record, as: ownCertificate) {
            return RecordCopy(
                endorsing: record, as: ownCertificate, key: store.identity.nodeKey,
                mesh: store.identity.root.meshID)
        }
        let received: RecordCopy? = store.permanentSet.withLock { $0[record]?.copy }
        return received?.endorsement == nil ? nil : received
    }
}

extension RecordPlacement.Target {
    fileprivate var site: String? {
        switch self {
        case .original: nil
        case .forCentre(let site), .formerGroupMember(let site), .backup(let site): site
        }
    }
}
