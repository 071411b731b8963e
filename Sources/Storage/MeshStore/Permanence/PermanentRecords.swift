// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
internal import MeshRules
internal import MeshTrust
internal import Synchronization

/// Collects and enforces permanent records: policies, erasures, fleet changes and token
/// revocations, which stay in force even if their log is revoked, forked or rolled back.
///
/// Each server keeps these records in a `PermanentSet`, which is saved outside the logs. The centre
/// also writes *copies* to a few sites. If the centre loses an original, a site sends the copy
/// back.
///
/// Most permanent records carry an operator's signature, so any server can verify a copy. A token
/// revocation has no such signature, so a central server signs (*endorses*) the copy. A stolen
/// central server could endorse without end, so the set limits the number of endorsed entries.
package struct PermanentRecords: Sendable {
    private typealias Entry = PermanentSet.Entry

    private static let keysPerPage: Int = 64

    let store: StoreReader

    private var isCentral: Bool { store.identity.certificate.ticket.isCentral }

    private var storage: PermanentSetStorage {
        PermanentSetStorage(localState: store.localState, cipher: store.cipher)
    }

    /// Whether a token was revoked, even if no log holds that revocation any more.
    package func revokes(_ token: AppToken, in scope: Scope) throws -> Bool {
        let name = KeyName(scope: scope, key: try RecordKey(token.revocationKey))
        guard let record = PermanentRecord(name, body: []) else { return false }
        return store.permanentSet.withLock { $0[record] != nil }
    }

    package var erasures: [Erasure] {
        let scopes: [Scope] = store.permanentSet.withLock { $0.scopes }
        return scopes.filter { PermanentRecord.Kind($0) == .erasure }.sorted().flatMap(erasures)
    }

    private func erasures(in scope: Scope) -> [Erasure] {
        // Other sites' erasures are not enforced. They are kept in case the centre loses them.
        if case .site = scope.audience, !store.identity.certificate.allows(.read, scope) {
            return []
        }
        // The set holds only documents that were decoded before.
        return store.permanentSet.withLock { $0.all(in: scope) }
            .compactMap { try? Erasure(verified: $0.record.body) }
    }

    /// The feed position at which a policy first arrived, even if it was written again since.
    func arrival(of document: PolicyDocument?, among policies: KeyState) -> FeedPosition {
        guard let body = document?.encoded else { return .beginning }
        let name = KeyName(scope: NamespacePolicy.scope, key: policies.key)
        let first: FeedPosition? = PermanentRecord(name, body: body).flatMap { record in
            store.permanentSet.withLock { $0[record]?.originalPosition }
        }
        let stored = policies.versions.filter { $0.record.body == body }.map(\.position)
        return (stored + [first].compactMap { $0 }).min() ?? .beginning
    }

    // MARK: Collecting

    /// Adds the permanent records that the logs hold. The store calls this when it opens.
    func loadFromLogs() throws {
        try load { PermanentRecord.Kind($0)?.keyPrefix }
    }

    /// Adds the copies from other servers, and the set that the last process saved. Call this
    /// before a peer can connect, and before the logs of servers with retired keys are removed.
    /// If a step fails, `attempt` logs the error and the next step still runs.
    package func loadCopiesAndSaved() {
        store.attempt("read the copies of permanent records") {
            try load(keyPrefix: CopyCodec.keyPrefix(in:))
        }
        store.attempt("load the permanent records") {
            let (entries, lostCount) = try storage.load(
                knownIDs: store.permanentSet.withLock { $0.ids })
            enforce(insert(entries, isSaved: true))
            guard lostCount > 0 else { return }
            // The code is SQLITE_CORRUPT. Messages call the rows of local state "notes".
            throw StoreError.database(code: 11, message: "corrupt notes: \(lostCount)")
        }
        store.attempt("store the permanent records", save)
    }

    /// Call this after a commit and before the next transaction, which must refuse what was erased.
    func didCommit(_ outcome: TransactionResult) throws {
        let touched: TouchedKeys = outcome.touchedKeys
        guard touched.touchesSystemScopes else { return }
        store.permanentSet.withLock { set in
            // Tell the `Republisher` what to check. Revoking a server removes the copies that it
            // wrote, and may leave a site without servers, so that new copies are needed.
            if touched.areUnknown || !outcome.newRevocations.isEmpty { set.requestFullCheck() }
            let groupsMayHaveChanged: Bool = touched.scopes.contains(FleetChange.scope)
            set.requestCheck(groupsMayHaveChanged ? set.scopes.filter(\.hasGroupAudience) : [])
            set.requestCheck(touched.wholeScopes)
            // A token revocation may be waiting for its token to arrive. See `entry(for:)`.
            set.requestCheck(touched.scopes.filter { $0.namespace == AppToken.namespace })
        }
        guard !touched.permanentKeys.isEmpty else { return }
        let names: [KeyName] = touched.permanentKeys.sorted {
            ($0.scope, $0.key) < ($1.scope, $1.key)
        }
        let added: [Entry] = try store.records.read { snapshot in
            try names.flatMap { name in
                insert(entries(of: try snapshot.state(of: name)?.versions ?? [], in: name.scope))
            }
        }
        enforce(added)
    }

    func save() throws {
        let changes: [Digest: Entry?] = store.permanentSet.withLock { $0.changesToSave }
        try storage.save(changes)
        store.permanentSet.withLock { $0.markSaved(changes) }
    }

    /// - Parameter keyPrefix: selects the keys to read in a scope, or returns nil to skip it.
    private func load(keyPrefix: (Scope) -> [UInt8]?) throws {
        try store.records.read { snapshot in
            for scope in try snapshot.scopes() {
                guard let prefix = keyPrefix(scope) else { continue }
                // A stolen server may have written more than fits in memory, so read in pages.
                var (page, added): ([KeyState], [Entry]) = ([], [])
                defer { enforce(added) }
                repeat {
                    page = try snapshot.list(
                        scope, prefix: prefix, after: page.last?.key, limit: Self.keysPerPage,
                        isLast: { _ in false })
                    added += insert(entries(of: page.flatMap(\.versions), in: scope))
                } while page.count == Self.keysPerPage
            }
        }
    }

    private func entries(of versions: [StoredVersion], in scope: Scope) -> [Entry] {
        versions.filter { $0.record.kind == .put }.compactMap { version -> Entry? in
            // Copies are stored in scopes of their own, so any other scope has originals.
            guard CopyCodec.keyPrefix(in: scope) != nil else {
                let name = KeyName(scope: scope, key: version.record.key)
                return PermanentRecord(name, body: version.record.body)
                    .map { Entry(record: $0, originalPosition: version.position) }
            }
            return store.attempt("accept the copy of a permanent record") {
                try entry(for: RecordCopy(decoding: version.record.body))
            }.flatMap { $0 }
        }
    }

    /// Any server of the site can write a copy, so each one is verified.
    private func entry(for copy: RecordCopy) throws -> Entry? {
        guard store.permanentSet.withLock({ $0[copy.record] == nil }) else { return nil }
        let endorser: Certificate? = try copy.verify(under: store.identity.root)
        var entry = Entry(record: copy.record, originalPosition: nil, endorsement: copy.endorsement)
        guard isValid(entry) else { return nil }
        // Honest servers copy a site's token revocations only to other sites, so reject this one.
        let isTokenRevocation: Bool = endorser != nil
        let ownSite: Audience = .site(store.identity.certificate.ticket.site)
        if isTokenRevocation, !isCentral, copy.record.name.scope.audience == ownSite { return nil }
        // A central server can endorse copies itself, so it drops a trusted server's endorsement. A
        // revoked endorser may have invented the revocation, so that endorsement stays. An entry
        // with an endorsement counts towards the set's limit, and the `Republisher` does not write
        // the entry to a log until the revoked token has arrived.
        if isCentral, let endorser, !store.revoked.contains(endorser) { entry.endorsement = nil }
        return entry
    }

    /// A record known only from a copy is invalid if a key rotation has retired its endorser.
    private func isValid(_ entry: Entry) -> Bool {
        let root: RootDocument = store.identity.root
        let hasOriginal: Bool = entry.originalPosition != nil
        return entry.record.isValid(under: root)
            && (hasOriginal || entry.endorsement?.isRetired(under: root) != true)
    }

    // MARK: Enforcing

    /// - Returns: the entries that are new, which the caller must `enforce`.
    private func insert(_ entries: [Entry], isSaved: Bool = false) -> [Entry] {
        let valid: [Entry] = entries.filter(isValid)
        var (added, isFull): ([Entry], Bool) = ([], false)
        store.permanentSet.withLock { set in
            for entry in valid {
                guard set.hasCapacity(for: entry, isCentral: isCentral) else {
                    isFull = true
                    continue
                }
                if set.insert(entry, isSaved: isSaved) { added.append(entry) }
            }
        }
        if isFull {
            let isEndorserLimit: Bool = !isCentral && valid.contains { $0.endorsement != nil }
            store.reportTruncation(
                of: "permanent token revocations",
                at: isEndorserLimit ? PermanentSet.perEndorserMax : PermanentSet.tokenRevocationsMax
            )
        }
        return added
    }

    private func enforce(_ entries: [Entry]) {
        // A commit invalidates the caches only for the scopes that it writes. A copy arrives in a
        // different scope than its original, so cached tokens and policies may now be stale.
        let hasCopies: Bool = entries.contains { $0.originalPosition == nil }
        defer { if hasCopies { store.caches.invalidateAll() } }
        let added: [PermanentRecord] = entries.map(\.record)
        for scope in Set(added.filter { $0.kind == .erasure }.map(\.name.scope)) {
            store.purging.enforce(erasures(in: scope))
        }
        // The set holds only documents that were decoded before.
        let policies: [PolicyDocument] = added.filter { $0.kind == .policy }
            .compactMap { try? PolicyDocument(verified: $0.body) }
        guard !policies.isEmpty else { return }
        store.purging.enforce(policies)
        store.caches.invalidatePolicies()
    }
}
