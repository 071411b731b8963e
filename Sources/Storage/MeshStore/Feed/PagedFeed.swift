// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
package import MeshRules
internal import MeshTrust
internal import Synchronization

/// Reads the change feed for one connection, one database snapshot per page. The feed lists changes
/// in order of arrival. Records are grouped into scopes, each with one log per author.
///
/// There are two kinds of consumer. One stores only a cursor, and receives the changes in feed
/// order. The other also stores its progress in each log, and gets a `ScopeFollower` per scope.
/// That follower first *plans*: it chooses between streaming the feed, scanning the logs, waiting
/// for missing records and resending everything (a reset).
///
/// The cost of a page depends on its content, not on the number of scopes. After an error the value
/// is unusable, and the consumer resumes from its stored progress.
package struct PagedFeed: Sendable {
    package enum Interruption: Error {
        /// A repair has restarted the feed.
        case newEpoch
        /// A row could not be read. Progress past it would lose the record.
        case corruptRow
        /// Old removals were purged from the feed before a cursor-only consumer had read them.
        case outrun
    }

    package struct Page: Sendable {
        /// Bounds the time in one snapshot and the size of a progress update.
        fileprivate static let workMax = 4000

        fileprivate let itemsMax: Int
        /// The events for a consumer that stores progress, in order.
        package private(set) var items: [FeedItem] = []
        /// The changes for a consumer that stores only a cursor, in order.
        package private(set) var changes: [StoredChange] = []
        /// Whether the snapshot had no further event.
        package fileprivate(set) var isCaughtUp = false
        private var byteCount = 0
        /// Roughly the number of rows read, whether or not they gave an event.
        fileprivate var work = 0
        fileprivate var plannedScopes: Set<Scope> = []
        fileprivate var advancedLogs: Set<LogName> = []

        fileprivate init(itemsMax: Int) { self.itemsMax = itemsMax }

        fileprivate var isFull: Bool {
            items.count + changes.count >= itemsMax || byteCount >= StoreLimits.pageBytes
                || work >= Self.workMax
        }

        fileprivate mutating func add(_ item: FeedItem?) {
            work += 1
            guard let item else { return }
            items.append(item)
            byteCount += item.byteCount
        }

        fileprivate mutating func add(_ change: StoredChange?) {
            work += 1
            guard let change else { return }
            changes.append(change)
            for version in change.state?.versions ?? [] { byteCount += version.record.body.count }
        }
    }

    private static let rowsPerRead = 100

    private let store: StoreReader
    private let filter: FeedSubscription.Filter
    package private(set) var epoch: [UInt8]
    /// The version of the `FeedHorizon` with which the position was last compared.
    private var horizonVersion: Int = 0
    private let cursorOnlyStart: ConsumerStart?
    private var isCursorOnly: Bool { cursorOnlyStart != nil }
    private var skipsExisting: Bool = false
    private let pageSize: Int
    package private(set) var position: FeedPosition
    private var shortcut: FeedShortcut = FeedShortcut()
    private var followers: [Scope: ScopeFollower] = [:]
    /// Scopes that the connection has not looked at yet, the next one last.
    private var scopesToPlan: [Scope] = []
    /// The scope whose logs are being read directly. The feed `position` stands still meanwhile.
    private var scopeBeingScanned: Scope?
    private var waitingScopes: Set<Scope> = []
    /// Scopes whose progress is advanced to the ends of their logs once the feed is exhausted.
    private var scopesCatchingUp: Set<Scope> = []
    /// Scopes whose progress may have changed since the last `drainProgress`.
    private var scopesToReport: Set<Scope> = []
    private var wantsErasures: Bool = false
    private var wantsErasedKeys: Bool = false
    /// Whether earlier erasures (permanent removals) are sent before any record. A new consumer
    /// applies them cheaply then, because it has few keys to match them against.
    private var startsWithErasures: Bool = false
    /// An erasure is normally sent once it is complete, so that none of its records can follow it.
    /// A request that starts now and does not follow gets no stored record, and need not wait.
    private var sendsPendingErasures: Bool = false
    private var expiredCounts: [Scope: UInt64] = [:]
    /// The scopes in which the consumer may have missed removals. The caller empties this.
    package var scopesWithMissedRemovals: Set<Scope> = []
    private var erasuresVersion: Int = 0
    /// The scopes that may have erasures which the consumer has not received.
    private var scopesWithErasures: Set<Scope> = []

    package init(
        _ store: StoreReader, from cursorOnlyStart: ConsumerStart, filter: FeedSubscription.Filter
    ) {
        self.store = store
        self.cursorOnlyStart = cursorOnlyStart
        self.filter = filter
        epoch = store.epoch
        horizonVersion = store.purging.horizon.withLock { $0.version }
        position = cursorOnlyStart.position
        pageSize = Self.rowsPerRead
    }

    /// Opens the feed for a consumer that stores progress. Reads the database.
    package init(
        _ store: StoreReader, _ subscription: FeedSubscription, filter: FeedSubscription.Filter,
        pageSize: Int = 500
    ) throws {
        self.pageSize = pageSize
        (self.store, self.filter, epoch) = (store, filter, store.epoch)
        cursorOnlyStart = nil
        wantsErasures = subscription.wantsErasures
        wantsErasedKeys = subscription.wantsErasedKeys
        let isNewConsumer: Bool = subscription.scopes.isEmpty && subscription.cursor == nil
        startsWithErasures =
            subscription.wantsErasures && isNewConsumer && !subscription.skipsExisting
        sendsPendingErasures = isNewConsumer && subscription.skipsExisting && !subscription.follows
        var cursorValidity: ScopeProgress.CursorValidity = .foreign
        position = store.lastPosition
        if let cursor = subscription.cursor {
            cursorValidity = try store.bookmarks.validity(
                of: cursor.position, in: cursor.epoch,
                wasIssuedHere: cursor.server
                    == ProgressText.abbreviation(of: store.author.node.array))
            if cursorValidity == .valid { position = cursor.position }
            // Scanning the logs finds the unread records, but only the feed has the removals.
            if cursorValidity == .rowMissing { position = min(position, cursor.position) }
        }
        let storedScopes = try store.scopes().filter(filter.includesScope)
        skipsExisting =
            subscription.skipsExisting && subscription.cursor == nil && !storedScopes.isEmpty
        for scope in Set(storedScopes).union(subscription.scopes.keys).sorted(by: >) {
            let isIncluded: Bool = filter.includesScope(scope)
            let filterHash = isIncluded ? filter.fingerprint(scope) : nil
            var progress = subscription.scopes[scope] ?? ScopeProgress(filterHash: filterHash ?? 0)
            // The consumer has no progress for this scope. Either the scope was created after the
            // cursor, or the consumer has widened its filter. Only the latter is an initial load.
            if let cursor = subscription.cursor, subscription.scopes[scope] == nil {
                progress.isPastInitialLoad =
                    try cursorValidity != .valid
                    || !store.read { try $0.existed(scope, at: cursor.position) }
            }
            progress.resume(with: cursorValidity, filterHash: filterHash)
            if subscription.wantsReset { progress.requireReset() }
            if let cursor = subscription.cursor, cursorValidity != .valid, progress.hasStates {
                let restored: RestoredRecords = try store.read { try $0.restoredRecords(in: scope) }
                if restored.isIncomplete(for: cursor.position) { progress.requireReset() }
            }
            if isIncluded, progress.erasures != ErasureProgress() {
                progress.erasures.reconcile(
                    with: try store.read { try sendableErasures(in: scope, $0) })
            }
            // The feed continues from its end, and the logs do not show what has expired.
            if isIncluded, subscription.scopes[scope] != nil,
                cursorValidity == .foreign || cursorValidity == .invalidated,
                store.purging.newestPolicy(of: scope.namespace)?.retention.period != nil
            {
                scopesWithMissedRemovals.insert(scope)
            }
            if isIncluded { scopesToPlan.append(scope) }
            followers[scope] = ScopeFollower(scope, progress)
            // The consumer must store each scope's progress together with the first cursor.
            scopesToReport.insert(scope)
        }
        try checkHorizons(past: subscription.cursor?.position ?? position)
    }

    /// Passes over entries that are neither in the consumer's scopes nor revocations.
    package mutating func skip(through end: FeedPosition) { position = max(position, end) }

    /// - Parameter now: The time on a monotonic clock.
    package mutating func nextPage(at now: Duration) throws -> Page {
        let previous: FeedPosition = position
        let end: FeedPosition = store.lastPosition
        let intactPage = try store.read { snapshot in
            // Progress has to pass over every record of a log, so only a cursor can skip ahead.
            if isCursorOnly { try shortcut.lookUpIfDue(filter, in: snapshot, through: end) }
            var page = Page(itemsMax: pageSize)
            try fill(&page, from: snapshot, at: now)
            for log in page.advancedLogs {
                try followers[log.scope]?.progress.saveCommitHash(
                    log, at: snapshot.head(of: log), commitHash: snapshot.commitID)
            }
            for scope in scopesToReport { try countExpired(in: scope, from: snapshot) }
            // A cursor may pass a corrupt row, because the repaired record gets a new position.
            return (snapshot.corruptItems.isEmpty || isCursorOnly) ? page : nil
        }
        let currentEpoch: [UInt8] = store.epoch
        guard try store.continues(epoch) else { throw Interruption.newEpoch }
        epoch = currentEpoch
        try checkHorizons(past: previous)
        guard var page = intactPage else { throw Interruption.corruptRow }
        if !scopesToPlan.isEmpty { page.isCaughtUp = false }
        return page
    }

    /// Handles the scopes in which removals after `start` have left the feed since the last check.
    private mutating func checkHorizons(past start: FeedPosition) throws {
        let horizon: FeedHorizon = store.purging.horizon.withLock { $0 }
        let seenVersion: Int = exchange(&horizonVersion, with: horizon.version)
        let overtaken = horizon.past(start, since: seenVersion).keys.filter(filter.includesScope)
        guard !overtaken.isEmpty else { return }
        if isCursorOnly { throw Interruption.outrun }
        scopesWithMissedRemovals.formUnion(overtaken)
        var toPlan: Set<Scope> = Set(scopesToPlan)
        for scope in overtaken {
            // A reset deletes no log entry, so it only helps a consumer of states.
            guard var progress = followers[scope]?.progress, progress.hasStates else { continue }
            progress.requireReset()
            followers[scope] = ScopeFollower(scope, progress)
            scopesToReport.insert(scope)
            toPlan.insert(scope)
        }
        scopesToPlan = toPlan.sorted(by: >)
    }

    /// Returns what the pages since the last call add to the consumer's progress.
    package mutating func drainProgress() -> (PagedCursor, [Scope: [String: String?]]) {
        var entries: [Scope: [String: String?]] = [:]
        for scope in scopesToReport {
            let changes = followers[scope]?.progress.takeChanges() ?? [:]
            if !changes.isEmpty { entries[scope] = changes }
        }
        scopesToReport = []
        return (PagedCursor(server: store.author.node, epoch: epoch, position: position), entries)
    }

    /// Returns how many log entries had expired before they could be sent, since the last call.
    package mutating func drainExpiredCounts() -> [Scope: UInt64] {
        exchange(&expiredCounts, with: [:])
    }

    private mutating func countExpired(in scope: Scope, from snapshot: any RecordSnapshot) throws {
        guard let gaps = followers[scope]?.progress.takeGaps(), !gaps.isEmpty else { return }
        let count: UInt64 = try snapshot.expiredCount(
            among: gaps, in: scope, root: store.identity.root)
        if count > 0 { expiredCounts[scope, default: 0] &+= count }
    }

    private mutating func fill(
        _ page: inout Page, from snapshot: any RecordSnapshot, at now: Duration
    ) throws {
        // An entry without an event may still be large, or need all the fields of its key.
        let readEnd: Int = snapshot.recordsRead + Page.workMax
        while !page.isFull, snapshot.recordsRead < readEnd {
            if startsWithErasures {
                if try fitAllErasures(into: &page, from: snapshot) { startsWithErasures = false }
            } else if let scope = scopeBeingScanned {
                try scan(scope, into: &page, from: snapshot)
            } else if let scope = scopesToPlan.popLast() {
                try plan(
                    scope, skippingExisting: skipsExisting, into: &page, from: snapshot, at: now)
                if scopesToPlan.isEmpty { skipsExisting = false }
            } else if try stream(into: &page, from: snapshot, at: now) {
                // Stop after one batch, so that the many cursor-only consumers share the threads.
                if isCursorOnly { return }
            } else if let scope = waitingScopes.filter({ (followers[$0]?.deadline ?? now) <= now })
                .min()
            {
                try plan(scope, into: &page, from: snapshot, at: now)
            } else {
                return try finishCatchUp(into: &page, from: snapshot)
            }
        }
    }

    private mutating func plan(
        _ scope: Scope, skippingExisting: Bool = false, into page: inout Page,
        from snapshot: any RecordSnapshot, at now: Duration
    ) throws {
        let heads = try snapshot.heads(in: scope, limit: .max)
        let scopeSnapshot = ScopeSnapshot(
            heads: heads.reversed(), declaredEnds: try snapshot.summarisedLogs(in: scope),
            revoked: try snapshot.fetch(ReadSet()).revokedLogs,
            isRepairing: try store.repairs.isIncomplete(scope, in: snapshot),
            localAuthor: store.author, restored: try snapshot.restoredRecords(in: scope).entries)
        if skippingExisting {
            followers[scope]?.skipExisting(scopeSnapshot)
        } else {
            try followers[scope]?.checkCursor(position, against: scopeSnapshot) { log, sequence in
                page.work += 1
                return try snapshot.firstFeedPosition(of: log, after: sequence, limit: 1).position
            }
            let items = try followers[scope]?.plan(
                scopeSnapshot, at: now, commitHash: snapshot.commitID)
            for item in items ?? [] { page.add(item) }
        }
        page.work += 1 + heads.count
        page.plannedScopes.insert(scope)
        if followers[scope]?.deadline == nil {
            waitingScopes.remove(scope)
        } else {
            waitingScopes.insert(scope)
        }
        scopeBeingScanned = followers[scope]?.scanPosition == nil ? nil : scope
        markProgressed(scope)
    }

    private mutating func scan(
        _ scope: Scope, into page: inout Page, from snapshot: any RecordSnapshot
    ) throws {
        guard let last = followers[scope]?.scanPosition else { return scopeBeingScanned = nil }
        let log = LogName(scope: scope, author: last.author)
        let head = try snapshot.head(of: log)
        let rows = try snapshot.liveRecords(of: log, after: last.sequence, limit: Self.rowsPerRead)
        page.work += 1
        page.advancedLogs.insert(log)
        markProgressed(scope)
        for row in rows {
            if page.isFull { return }
            let version = StoredVersion(row.version, at: row.position)
            let name = KeyName(scope: scope, key: version.record.key)
            let versions =
                row.position > position ? nil : try versions(of: name, version, from: snapshot)
            page.add(followers[scope]?.scan(version, of: versions, head: head, cursor: position))
        }
        if rows.count < Self.rowsPerRead { followers[scope]?.finishLog(head: head) }
    }

    /// Returns false if the feed has no entry after the cursor.
    private mutating func stream(
        into page: inout Page, from snapshot: any RecordSnapshot, at now: Duration
    ) throws -> Bool {
        let entries: [FeedEntry] = try shortcut.entries(
            after: &position, limit: Self.rowsPerRead, from: snapshot)
        // A write of many fields has an entry for each, and all need the same versions.
        var loaded: [KeyName: [StoredVersion]] = [:]
        for entry in entries {
            if page.isFull { break }
            let (scope, key, version) = entry.parts
            // A revocation may invalidate records that the consumer received from another server.
            if scope == Revocation.scope {
                scopesToPlan = followers.keys.filter(filter.includesScope).sorted(by: >)
            }
            if filter.includesScope(scope) {
                if !isCursorOnly { addFollowerIfNeeded(for: scope) }
                if followers[scope]?.needsPlan(before: version?.dot) == true,
                    !page.plannedScopes.contains(scope)
                {
                    try plan(scope, into: &page, from: snapshot, at: now)
                    if scopeBeingScanned != nil { break }
                }
                let name = KeyName(scope: scope, key: key)
                let versions = try loaded[name] ?? versions(of: name, version, from: snapshot)
                if let versions, versions.count > 1 { loaded[name] = versions }
                let cause: Removal? =
                    version == nil && versions?.isEmpty == true
                    ? try store.purging.removalCause(
                        of: name, in: snapshot, root: store.identity.root)
                    : nil
                if let cursorOnlyStart {
                    page.add(
                        versions.flatMap { cursorOnlyStart.change(for: entry, among: $0, cause) })
                } else {
                    deliver(entry, among: versions, cause, into: &page, at: now)
                }
            } else {
                page.work += 1
            }
            position = entry.position
        }
        if isCursorOnly { shortcut.wasted += entries.count - page.changes.count }
        return !entries.isEmpty
    }

    private mutating func deliver(
        _ entry: FeedEntry, among versions: [StoredVersion]?, _ cause: Removal?,
        into page: inout Page, at now: Duration
    ) {
        let (scope, key, version) = entry.parts
        markProgressed(scope)
        if let version {
            page.advancedLogs.insert(LogName(scope: scope, author: version.dot.author))
            return page.add(followers[scope]?.stream(version, of: versions, at: now))
        }
        if cause != .expired {
            page.add(followers[scope]?.streamRemoval(of: key, leaving: versions))
        }
        // After a restore, the consumer may have entries that were written after the erasure and
        // that this server lacks. Sending the key would make the consumer delete those entries too.
        let sendsKey = wantsErasedKeys && followers[scope]?.progress.isAheadOfServer == false
        if cause != .erased || !wantsErasures || sendsKey {
            let name = KeyName(scope: scope, key: key)
            page.add(cause.map { FeedItem(removalOf: name, $0, at: entry.position) })
        }
    }

    private mutating func finishCatchUp(into page: inout Page, from snapshot: any RecordSnapshot)
        throws
    {
        for scope in scopesCatchingUp.sorted() {
            try resendRestored(in: scope, into: &page, from: snapshot)
            if page.isFull { return }
            page.add(
                try followers[scope]?.finishCatchUp(
                    head: snapshot.head, commitHash: snapshot.commitID))
            scopesCatchingUp.remove(scope)
            scopesToReport.insert(scope)
        }
        if wantsErasures, try !fitAllErasures(into: &page, from: snapshot) { return }
        page.advancedLogs = page.advancedLogs.filter { waitingScopes.contains($0.scope) }
        page.isCaughtUp = true
    }

    private mutating func resendRestored(
        in scope: Scope, into page: inout Page, from snapshot: any RecordSnapshot
    ) throws {
        if page.isFull { return }
        let unsent: [RestoredRecords.Entry]? = try followers[scope]?.unsentRestored {
            try snapshot.restoredRecords(in: scope)
        }
        for entry in unsent ?? [] where !page.isFull {
            let log = LogName(scope: scope, author: entry.dot.author)
            let sequence: UInt64 = entry.dot.sequence
            var live: [StoredVersion]?
            if let row = try snapshot.rows(of: log, in: sequence...sequence).first, row.isLive {
                let name = KeyName(scope: scope, key: row.version.record.key)
                live = try versions(of: name, nil, from: snapshot)
            }
            page.add(followers[scope]?.resend(entry, of: live))
            scopesToReport.insert(scope)
        }
    }

    /// The erasures of a scope; nil if there are none, or they have to wait for their completion.
    private func sendableErasures(in scope: Scope, _ snapshot: any RecordSnapshot) throws
        -> ErasureSet?
    {
        try store.purging.erasures[scope].flatMap {
            try !sendsPendingErasures && Eraser.isPending($0, of: scope, snapshot) ? nil : $0
        }
    }

    /// Adds the unsent erasures to the page. Returns false if the page fills up first.
    private mutating func fitAllErasures(
        into page: inout Page, from snapshot: any RecordSnapshot
    ) throws -> Bool {
        let version: Int = store.purging.erasuresVersion.load(ordering: .acquiring)
        if exchange(&erasuresVersion, with: version) != version {
            scopesWithErasures = Set(store.purging.erasures.keys.filter(filter.includesScope))
        }
        for scope in scopesWithErasures.sorted() {
            guard let set = try sendableErasures(in: scope, snapshot) else { continue }
            addFollowerIfNeeded(for: scope)
            scopesToReport.insert(scope)
            for erasure in followers[scope]?.progress.erasures.reconcile(with: set) ?? [] {
                if page.isFull { return false }
                page.add(FeedItem(erasure))
                followers[scope]?.progress.erasures.add(erasure.id)
            }
            scopesWithErasures.remove(scope)
        }
        return true
    }

    private mutating func addFollowerIfNeeded(for scope: Scope) {
        guard followers[scope] == nil else { return }
        followers[scope] = ScopeFollower(newScope: scope, filterHash: filter.fingerprint(scope))
    }

    private mutating func markProgressed(_ scope: Scope) {
        scopesCatchingUp.insert(scope)
        scopesToReport.insert(scope)
    }

    /// Returns nil for a key that the consumer does not receive, and [] for a key without records.
    private func versions(
        of name: KeyName, _ known: StoredVersion?, from snapshot: any RecordSnapshot
    ) throws -> [StoredVersion]? {
        guard !FilePart.isPart(name.key), filter.includesKey(name.scope, name.key) else {
            return nil
        }
        return try snapshot.versions(of: name, including: known)
    }
}

extension FeedEntry {
    var parts: (scope: Scope, key: RecordKey, version: StoredVersion?) {
        switch self {
        case .added(let scope, let version, let position):
            (scope, version.record.key, StoredVersion(version, at: position))
        case .removed(let name, _): (name.scope, name.key, nil)
        }
    }
}

extension RecordSnapshot {
    fileprivate func restoredRecords(in scope: Scope) throws -> RestoredRecords {
        RestoredRecords(decoding: try metadata(RestoredRecords.name(of: scope)))
    }

    func commitID(of log: LogName, containing sequence: UInt64) throws -> Digest? {
        try commit(of: log, containing: sequence)?.header.id(in: mesh)
    }
}
