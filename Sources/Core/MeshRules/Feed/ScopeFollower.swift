// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshReplication
package import MeshTrust

/// What a server stores of a scope, for comparison with a consumer's progress.
package struct ScopeSnapshot {
    let heads: [(log: LogName, head: LogHead)]
    /// The last sequence numbers that authors have declared for their finished logs.
    let declaredEnds: [Author: UInt64]
    let revoked: RevokedLogs
    let isRepairing: Bool
    let localAuthor: Author
    let restored: [RestoredRecords.Entry]

    /// - Parameter heads: In the order in which the logs are to be scanned.
    package init(
        heads: [(log: LogName, head: LogHead)], declaredEnds: [Author: UInt64],
        revoked: RevokedLogs, isRepairing: Bool, localAuthor: Author,
        restored: [RestoredRecords.Entry] = []
    ) {
        (self.heads, self.declaredEnds, self.localAuthor) = (heads, declaredEnds, localAuthor)
        (self.revoked, self.isRepairing) = (revoked, isRepairing)
        self.restored = restored
    }
}

/// Decides which events of one scope a connection to the change feed receives. An event carries
/// either a log entry or a *state*, which is the merged value of a key.
///
/// A consumer resumes with two values. The *cursor* is a position in one server's feed. `progress`
/// has a *frontier* for each log: the sequence number up to which the consumer has every record. If
/// the consumer moves from server A to server B, B cannot use A's cursor. B puts the cursor at the
/// end of B's feed, and goes through up to three phases:
///
/// 1. B waits as long as B lags and would send older states than the consumer has (`wouldRegress`).
/// 2. B scans each log for the unread records before the new cursor.
/// 3. B streams the feed from the cursor. On first reaching the end, B resends the keys of its
///    `RestoredRecords`, which the frontiers cover although the consumer may lack them.
///
/// If the wait times out, or the consumer has read records that were revoked, forked or rolled
/// back, the whole scope is sent again (a *reset*). See the article `FeedProgress`.
package struct ScopeFollower: Sendable {
    /// How long to wait without progress for records that the consumer has and this server lacks.
    package static let timeout = Duration.seconds(60)
    /// Replaces `timeout` if this server stores nothing of the scope, as when the server is new.
    package static let timeoutWhenEmpty = Duration.seconds(3600)

    private enum Phase: Equatable {
        case new
        case waiting(until: Duration)
        case scanning
        case streaming
    }

    private let scope: Scope
    package var progress: ScopeProgress
    private var phase = Phase.new
    /// The logs to scan, the current one last.
    private var logsToScan: [Author] = []
    private var lastScanned: UInt64?
    /// The current log's first record that will be streamed instead of scanned; `.max` for none.
    private var firstAfterCursor = UInt64.max
    /// The logs in which the consumer may be behind this server, until `finishCatchUp` runs.
    private var logsToAdvance: Set<Author> = []
    /// The restored records that were resent, or that the scan or the stream delivers anyway.
    private var handledRestored: Set<RestoredRecords.Entry> = []

    /// Starts from a consumer's progress. Call `plan` next.
    package init(_ scope: Scope, _ progress: ScopeProgress) {
        (self.scope, self.progress) = (scope, progress)
    }

    /// Follows a scope whose records all come after the cursor.
    package init(newScope scope: Scope, filterHash: UInt64) {
        self.init(scope, ScopeProgress(filterHash: filterHash))
        progress.isPastInitialLoad = true
        phase = .streaming
    }

    /// When a waiting scope has to be planned again; nil if it does not wait.
    package var deadline: Duration? { if case .waiting(let until) = phase { until } else { nil } }

    // MARK: Planning

    /// Whether `plan` must run again before the next entry of the feed is processed.
    ///
    /// - Parameter dot: The entry's record; nil if the entry reports a removal.
    package func needsPlan(before dot: Dot?) -> Bool {
        guard let dot else { return true }
        return deadline != nil || progress.isAheadOfServer(in: dot.author)
    }

    /// Starts streaming without sending the records that are already stored.
    package mutating func skipExisting(_ snapshot: ScopeSnapshot) {
        for (log, head) in snapshot.heads {
            progress.advanceFrontier(log.author, to: head.delivered?.through ?? 0)
            progress.markUnwanted(log.author, upTo: head.frontier)
            logsToAdvance.insert(log.author)
        }
        handledRestored = Set(snapshot.restored)
        phase = .streaming
    }

    /// Discards the cursor if resuming from the cursor would skip an undelivered record, although
    /// `isCurrentAtCursor` says that the consumer has everything up to the cursor. This can happen
    /// when a server resumes from a VM snapshot, and so reuses feed positions.
    ///
    /// - Parameter position: finds the first live record of a log after a sequence number.
    package mutating func checkCursor(
        _ cursor: FeedPosition, against snapshot: ScopeSnapshot,
        position: (LogName, UInt64) throws -> FeedPosition?
    ) rethrows {
        guard phase == .new, progress.isCurrentAtCursor else { return }
        for (log, head) in snapshot.heads {
            let received: UInt64 = progress.highestDelivered(of: log.author)
            if head.frontier > received, let next = try position(log, received), next <= cursor {
                return progress.discardCursor()
            }
        }
    }

    /// Chooses the phase. Returns the events that announce revoked records or the start of a reset.
    package mutating func plan(
        _ snapshot: ScopeSnapshot, at now: Duration, commitHash: (LogName, UInt64) throws -> Digest?
    ) rethrows -> [FeedItem] {
        let revokedAfter = progress.forgetRevokedLogs(in: scope, by: snapshot.revoked)
        // If the consumer has more of this server's own log, this server was rolled back.
        let ownLogEnd =
            snapshot.heads.first { $0.log.author == snapshot.localAuthor }?.head.frontier ?? 0
        let isSameHistory =
            try progress.compare(
                with: snapshot.heads, declaredEnds: snapshot.declaredEnds, commitHash: commitHash)
            && progress.highestDelivered(of: snapshot.localAuthor) <= ownLogEnd
        var items = revokedAfter.map { FeedItem(retractionAfter: $0, in: scope) }
        let hasInvalidRecords: Bool = !revokedAfter.isEmpty || !isSameHistory
        // Restart an unfinished reset, unless this connection is already streaming the reset.
        let needsReset =
            hasInvalidRecords || progress.wouldRegress
            || (progress.isResetting && phase != .streaming)
        if hasInvalidRecords { progress.requireReset() }
        let timeout = snapshot.heads.isEmpty ? Self.timeoutWhenEmpty : Self.timeout
        let until = deadline ?? now + timeout
        // Wait for missing records until the deadline. Wait for a corruption repair without limit.
        if (progress.wouldRegress && now < until) || (needsReset && snapshot.isRepairing) {
            progress.markBehindCursor()
            phase = .waiting(until: now < until ? until : now + timeout)
            return items
        }
        if needsReset {
            progress.beginReset()
            items.append(FeedItem(resetOf: scope, salt: progress.eventIDSalt, isComplete: false))
        }
        // The feed supplies only what follows the cursor, so earlier unread records need a scan.
        let unreadLogs = snapshot.heads.filter {
            $0.head.frontier > progress.frontier(of: $0.log.author)
        }
        logsToAdvance.formUnion(unreadLogs.map(\.log.author))
        if needsReset || (phase != .streaming && !progress.isCurrentAtCursor) {
            logsToScan = unreadLogs.reversed().map(\.log.author)
            handledRestored = Set(snapshot.restored.filter { !progress.covers($0.dot) })
            (lastScanned, firstAfterCursor) = (nil, .max)
            // A forked log has two histories, so sequence numbers do not show which server lags.
            // The consumer may get an older state now and the newer state again later. Change the
            // event IDs, or the consumer would discard the newer state as a duplicate.
            let isBeyondFork: Bool = unreadLogs.contains {
                ($0.head.forkStart ?? .max) <= progress.highestDelivered(of: $0.log.author)
            }
            if isBeyondFork { progress.renewEventIDs() }
        }
        phase = logsToScan.isEmpty ? .streaming : .scanning
        return items
    }

    // MARK: Scanning

    /// The record after which the scan continues; nil if there is nothing to scan.
    package var scanPosition: Dot? {
        logsToScan.last.map { Dot(author: $0, sequence: lastScanned ?? progress.frontier(of: $0)) }
    }

    /// Returns the event, if any, for the next live record of the log that is being scanned.
    ///
    /// - Parameter versions: The live versions of its key; nil if the consumer filters it out.
    package mutating func scan(
        _ version: StoredVersion, of versions: [StoredVersion]?, head: LogHead, cursor: FeedPosition
    ) -> FeedItem? {
        let dot = version.dot
        lastScanned = dot.sequence
        guard version.position <= cursor else {
            firstAfterCursor = min(firstAfterCursor, dot.sequence)
            return nil
        }
        let item = versions.flatMap { versions in
            self.eventIfNeeded(version, of: versions, wasStreamed: { _ in false }) { other in
                // Whether the rest of the scan, or the stream that follows, will deliver `other`.
                if other.position > cursor { return !progress.covers(other.dot) }
                if other.dot.author == dot.author { return other.dot.sequence > dot.sequence }
                return !progress.covers(other.dot) && logsToScan.contains(other.dot.author)
            }
        }
        progress.markDelivered(dot, isState: version.merge != .log)
        advanceScan(to: dot.sequence, head: head)
        return item
    }

    /// Call this when the current log has no further live record.
    package mutating func finishLog(head: LogHead) {
        advanceScan(to: head.frontier, head: head)
        _ = logsToScan.popLast()
        (lastScanned, firstAfterCursor) = (nil, .max)
        if logsToScan.isEmpty { phase = .streaming }
    }

    /// Advances the consumer's frontier in the current log. The frontier stops before any record
    /// that is left for streaming, and before corruption or a fork (where `head.delivered` ends).
    private mutating func advanceScan(to sequence: UInt64, head: LogHead) {
        guard let author = logsToScan.last else { return }
        progress.advanceFrontier(
            author, to: min(sequence, firstAfterCursor - 1, head.delivered?.through ?? 0))
    }

    // MARK: Streaming

    /// Returns the event, if any, for the next record of the feed.
    ///
    /// - Parameter versions: The live versions of its key; nil if the consumer filters it out.
    package mutating func stream(
        _ version: StoredVersion, of versions: [StoredVersion]?, at now: Duration
    ) -> FeedItem? {
        let (dot, isState) = (version.dot, version.merge != .log)
        if let deadline {
            // The records that this server lacked are arriving, so extend the wait.
            if progress.isAheadOfServer(in: dot.author) {
                phase = .waiting(until: max(deadline, now + Self.timeout))
            }
            return nil
        }
        if isDelivered(version) { return nil }
        // A record behind the frontier reappears only if a repair has restored the record. The key
        // may return to a state that the consumer has seen, so the event needs a new ID.
        if isState, progress.covers(dot) { progress.renewEventIDs() }
        let item = versions.flatMap { versions in
            self.eventIfNeeded(
                version, of: versions, wasStreamed: { $0.position < version.position }
            ) {
                $0.position > version.position && !isDelivered($0)
            }
        }
        progress.markDelivered(dot, isState: isState)
        logsToAdvance.insert(dot.author)
        return item
    }

    /// Returns a key's new state after some of its records were removed without a successor.
    ///
    /// - Parameter versions: The live versions of the key; nil if the consumer filters it out.
    package mutating func streamRemoval(
        of key: RecordKey, leaving versions: [StoredVersion]?
    ) -> FeedItem? {
        // A log entry is removed because of revocation or corruption, and needs no event. `plan`
        // reports a revocation to the consumer, and a repair restores a corrupt entry.
        guard let versions, progress.hasStates, !versions.contains(where: { $0.merge == .log })
        else { return nil }
        guard deadline == nil else {
            progress.requireReset()
            return nil
        }
        progress.renewEventIDs()
        return FeedItem(
            stateOf: KeyName(scope: scope, key: key), versions, salt: progress.eventIDSalt)
    }

    /// Whether the consumer received a record from another server before it arrived here.
    private func isDelivered(_ version: StoredVersion) -> Bool {
        !progress.isCurrentAtCursor && progress.covers(version.dot)
    }

    private func eventIfNeeded(
        _ version: StoredVersion, of versions: [StoredVersion],
        wasStreamed: (StoredVersion) -> Bool, comesLater: (StoredVersion) -> Bool
    ) -> FeedItem? {
        let isDue: Bool = Self.needsEventOrCorrection(
            version, among: versions, wasSent: { progress.covers($0.dot) || wasStreamed($0) },
            comesLater: comesLater)
        guard isDue else { return nil }
        if version.merge == .log { return FeedItem(entry: version, among: versions, in: scope) }
        let key = KeyName(scope: scope, key: version.record.key)
        return FeedItem(stateOf: key, versions, salt: progress.eventIDSalt)
    }

    /// Avoids redundant events for a key with several live versions. If two servers stored the same
    /// retried log entry, only the first copy gets an event. A state merges all versions of the
    /// key, so only the last version gets an event.
    package static func needsEvent(
        _ version: StoredVersion, among versions: [StoredVersion],
        wasSent: (StoredVersion) -> Bool, comesLater: (StoredVersion) -> Bool
    ) -> Bool {
        !versions.contains { other in
            guard other.dot != version.dot else { return false }
            guard version.merge == .log else { return other.merge != .log && comesLater(other) }
            guard let write = IdempotentWrite(other.record, other.merge) else { return false }
            return write == IdempotentWrite(version.record, .log) && wasSent(other)
        }
    }

    /// Like `needsEvent`, for a consumer that mirrors the records. If the attempts of a key-only
    /// request differ, the one that reads return gets an event even after another was sent.
    package static func needsEventOrCorrection(
        _ version: StoredVersion, among versions: [StoredVersion],
        wasSent: (StoredVersion) -> Bool, comesLater: (StoredVersion) -> Bool
    ) -> Bool {
        if versions.count > 1, version.merge == .log, version.record.isKeyOnly {
            let write: IdempotentWrite? = IdempotentWrite(version.record, .log)
            let attempts: [StoredVersion] = versions.filter {
                IdempotentWrite($0.record, $0.merge) == write
            }
            let differ: Bool = attempts.contains {
                $0.record.body != version.record.body
                    || $0.record.contentType != version.record.contentType
            }
            if differ {
                return !attempts.contains {
                    $0.dot < version.dot && (wasSent($0) || comesLater($0))
                }
            }
        }
        return needsEvent(version, among: versions, wasSent: wasSent, comesLater: comesLater)
    }

    // MARK: Catching up

    /// Returns the restored records to pass to `resend` before `finishCatchUp`. A consumer that is
    /// current at its cursor needs none, because `stream` then skips no record.
    package mutating func unsentRestored(among list: () throws -> RestoredRecords) rethrows
        -> [RestoredRecords.Entry]
    {
        guard phase == .streaming, !progress.isCurrentAtCursor else { return [] }
        let entries: [RestoredRecords.Entry] = try list().entries
        handledRestored.formIntersection(entries)
        return entries.filter { progress.covers($0.dot) && !handledRestored.contains($0) }
    }

    /// Returns the state of a restored record's key. Its ID is new, because the key may have
    /// returned to a state that the consumer has seen.
    ///
    /// - Parameter versions: The live versions of the key; nil if the record is no longer live, or
    ///   the consumer filters it out.
    package mutating func resend(_ entry: RestoredRecords.Entry, of versions: [StoredVersion]?)
        -> FeedItem?
    {
        handledRestored.insert(entry)
        guard let versions, let key = versions.first?.record.key else { return nil }
        progress.renewEventIDs()
        progress.markDelivered(entry.dot, isState: true)
        return FeedItem(
            stateOf: KeyName(scope: scope, key: key), versions, salt: progress.eventIDSalt)
    }

    /// Advances the progress to the ends of the logs, once the feed has no further entry. Returns
    /// the event `complete` if this finishes a reset.
    package mutating func finishCatchUp(
        head: (LogName) throws -> LogHead, commitHash: (LogName, UInt64) throws -> Digest?
    ) rethrows -> FeedItem? {
        guard phase == .streaming else { return nil }
        for author in logsToAdvance {
            let log = LogName(scope: scope, author: author)
            let head = try head(log)
            progress.advanceFrontier(author, to: head.delivered?.through ?? 0)
            try progress.saveCommitHash(log, at: head, commitHash: commitHash)
        }
        logsToAdvance = []
        defer { progress.markCaughtUp() }
        guard progress.isResetting else { return nil }
        return FeedItem(resetOf: scope, salt: progress.eventIDSalt, isComplete: true)
    }
}
