// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshReplication
package import MeshTrust

/// Tracks what one change-feed consumer has received of one scope. The progress is a sequence
/// number per log, and is valid at every server. A *cursor* is valid in only one server's feed.
///
/// A consumer receives log entries or *states*, the merged values of keys. If a server cannot tell
/// which states the consumer has, it resends the whole scope (a *reset*). The consumer stores its
/// progress as name/value pairs: one per log, one for erasures, and one for the flags of the scope
/// (`ScopeStatus`). The article `FeedProgress` explains the rules.
package struct ScopeProgress: Sendable {
    package enum CursorValidity: Sendable {
        /// The feed can continue from the cursor.
        case valid
        /// The cursor is from this server, but the row that it points to is gone. Only the logs
        /// show whether the row was purged or lost in a rollback.
        case rowMissing
        /// The consumer sent no cursor, or a cursor from another server.
        case foreign
        /// The cursor is from this server, but a repair has since restarted the feed.
        case invalidated
    }

    private static let unknownHash: UInt64 = 0

    private var logs: [LogTag: LogProgress] = [:]
    private var status: ScopeStatus
    /// The consumer's copy of `status`, from which `takeChanges` detects a change.
    private var storedStatus: ScopeStatus?
    package var erasures = ErasureProgress()
    private var storedErasures = ErasureProgress()
    private var changedLogs: Set<LogTag> = []
    private var logsAheadOfServer: Set<LogTag> = []
    /// Whether the consumer has caught up once, and so expects every further log entry.
    package var isPastInitialLoad: Bool = false
    private var gaps: [Author: [ClosedRange<UInt64>]] = [:]

    /// The progress of a consumer that has received nothing.
    package init(filterHash: UInt64) { status = ScopeStatus(filterHash: filterHash) }

    /// Reads a checkpoint's progress. Returns nil if it names a log that is not in `storedLogs`.
    package init?(_ checkpoint: Checkpoint, in scope: Scope, storedLogs: [LogName]) {
        self.init(filterHash: 0)
        for log in storedLogs {
            guard let delivered = checkpoint.progress(of: log) else { continue }
            advanceFrontier(log.author, to: delivered.through)
            logs[LogTag(log.author)]?.commitHash = delivered.commit
        }
        guard logs.count == (checkpoint.counts[scope] ?? 0) else { return nil }
    }

    /// Adds a name/value pair that the consumer has stored. Returns false if it is malformed.
    package mutating func restore(_ name: String, _ value: String) -> Bool {
        if name == ScopeStatus.name {
            storedStatus = ScopeStatus(value)
            status = storedStatus ?? status
            return storedStatus != nil
        }
        if name == ErasureProgress.name, let stored = ErasureProgress(value) {
            (erasures, storedErasures) = (stored, stored)
            return true
        }
        guard let tag = LogTag(name), let progress = LogProgress(value) else { return false }
        logs[tag] = progress
        return true
    }

    /// Returns the name/value pairs that have changed since the last call; nil removes one.
    package mutating func takeChanges() -> [String: String?] {
        var changes: [String: String?] = [:]
        for tag in changedLogs { changes[tag.text] = .some(logs[tag]?.text) }
        if status != storedStatus { changes[ScopeStatus.name] = status.text }
        if erasures != storedErasures { changes[ErasureProgress.name] = .some(erasures.text) }
        (changedLogs, storedStatus, storedErasures) = ([], status, erasures)
        return changes
    }

    /// Returns the sequence numbers that delivery has jumped over since the last call, such as 4
    /// and 5 if entry 6 followed entry 3. The caller counts those that expired undelivered.
    package mutating func takeGaps() -> [Author: [ClosedRange<UInt64>]] {
        exchange(&gaps, with: [:])
    }

    package var isAheadOfServer: Bool { !logsAheadOfServer.isEmpty }
    package var eventIDSalt: UInt64 { status.eventIDSalt }
    /// Whether the consumer has received everything up to the cursor.
    package var isCurrentAtCursor: Bool { status.flags.contains(.isCurrentAtCursor) }
    /// Whether a reset is due or incomplete.
    package var isResetting: Bool { status.flags.contains(.isResetting) }
    package var hasStates: Bool { status.flags.contains(.hasStates) }
    /// Whether this server would replace a state that the consumer has with an older one.
    package var wouldRegress: Bool { hasStates && !logsAheadOfServer.isEmpty }

    /// The sequence number up to which a log was delivered without a gap.
    package func frontier(of author: Author) -> UInt64 { logs[LogTag(author)]?.frontier ?? 0 }
    package func highestDelivered(of author: Author) -> UInt64 {
        logs[LogTag(author)]?.highest ?? 0
    }
    package func covers(_ dot: Dot) -> Bool { dot.sequence <= frontier(of: dot.author) }
    package func isAheadOfServer(in author: Author) -> Bool {
        logsAheadOfServer.contains(LogTag(author))
    }

    // MARK: Resuming

    /// Decides which parts of the stored progress remain valid for a new connection.
    ///
    /// - Parameter filterHash: Identifies the selected keys; nil if the scope is not selected.
    package mutating func resume(with cursor: CursorValidity, filterHash: UInt64?) {
        if isCurrentAtCursor { isPastInitialLoad = true }
        if cursor != .valid || filterHash == nil { markBehindCursor() }
        let filterHash = filterHash ?? status.filterHash
        // Without a valid cursor, only `logs` shows what the consumer has. If `statesMayBeAhead` is
        // set, the consumer may have newer values than `logs` shows, and needs a reset.
        let areStatesUnknown =
            switch cursor {
            case .valid: false
            case .rowMissing, .foreign: status.flags.contains(.statesMayBeAhead)
            case .invalidated: hasStates
            }
        if areStatesUnknown || status.filterHash != filterHash { requireReset() }
        status.filterHash = filterHash
    }

    mutating func discardCursor() { resume(with: .foreign, filterHash: status.filterHash) }

    /// All scopes share one cursor. Call this if the cursor may pass this scope's unsent records.
    package mutating func markBehindCursor() { status.flags.remove(.isCurrentAtCursor) }

    package mutating func requireReset() { status.flags.insert(.isResetting) }

    package mutating func beginReset() {
        changedLogs.formUnion(logs.keys)
        (logs, logsAheadOfServer) = ([:], [])
        status.flags = [.isResetting]
        renewEventIDs()
    }

    /// Forgets each log from which the consumer has received records that are now revoked.
    ///
    /// - Returns: Each forgotten log's last valid record. Unless empty, the scope needs a reset.
    package mutating func forgetRevokedLogs(in scope: Scope, by revoked: RevokedLogs) -> [Dot] {
        guard !revoked.isEmpty, !DocumentAdmission.holdsSignedDocuments(scope) else { return [] }
        var cutoffs: [Dot] = []
        for (tag, progress) in logs {
            for node in revoked.nodes(withPrefix: tag.node) {
                let author = Author(node: node, generation: tag.generation)
                guard let end = revoked.end(of: author, in: scope), end < progress.highest else {
                    continue
                }
                cutoffs.append(Dot(author: author, sequence: end))
                set(nil, for: tag)
            }
        }
        return cutoffs.sorted()
    }

    /// Finds the logs in which this server lags behind the consumer.
    ///
    /// - Parameters:
    ///   - declaredEnds: The last sequence numbers that authors have declared for their finished
    ///     logs. If such a log is not in `heads`, it has no live records at this server.
    ///   - commitHash: Looks up the commit that contains a record; nil if it is no longer stored.
    /// - Returns: False if the consumer has read another branch of a forked log.
    package mutating func compare(
        with heads: [(log: LogName, head: LogHead)], declaredEnds: [Author: UInt64],
        commitHash: (LogName, UInt64) throws -> Digest?
    ) rethrows -> Bool {
        let storedLogs = Dictionary(heads.map { (LogTag($0.log.author), $0) }) { first, _ in first }
        let declaredEndsByTag = Dictionary(
            declaredEnds.map { (LogTag($0.key), $0.value) }, uniquingKeysWith: max)
        var isSameHistory = true
        logsAheadOfServer = []
        for (author, end) in declaredEnds
        where storedLogs[LogTag(author)] == nil && highestDelivered(of: author) > 0 {
            recordGap(author, through: end)
        }
        for (tag, progress) in logs {
            guard let (log, head) = storedLogs[tag] else {
                // A finished log was dropped on purpose. Any other absent log has yet to arrive.
                if (declaredEndsByTag[tag] ?? 0) >= progress.highest {
                    set(nil, for: tag)
                    // The summary may have arrived before the log's live records. A key then gets
                    // an older state, and later returns to the state that the consumer has now.
                    if hasStates { renewEventIDs() }
                } else {
                    logsAheadOfServer.insert(tag)
                }
                continue
            }
            let isPastFork: Bool = (head.forkStart ?? .max) <= progress.frontier
            let isPastCorruption: Bool = (head.firstCorrupt ?? .max) <= progress.frontier
            if isPastFork {
                isSameHistory = false
            } else if head.frontier < progress.highest || isPastCorruption {
                logsAheadOfServer.insert(tag)
            } else if progress.commitHash != Self.unknownHash {
                let hash = try Self.shortCommitHash(
                    containing: progress.frontier, of: log, head, commitHash)
                if hash != Self.unknownHash, hash != progress.commitHash { isSameHistory = false }
            }
        }
        return isSameHistory
    }

    // MARK: Advancing

    /// Call this when a record was delivered, or needs no event of its own.
    package mutating func markDelivered(_ dot: Dot, isState: Bool) {
        // A state is a key's current value, so it may include records later than those in `logs`.
        if isState { status.flags.formUnion([.hasStates, .statesMayBeAhead]) }
        recordGap(dot.author, through: max(dot.sequence, 1) - 1)
        let tag = LogTag(dot.author)
        var progress = logs[tag] ?? LogProgress()
        progress.highest = max(progress.highest, dot.sequence)
        set(progress, for: tag)
        if dot.sequence == progress.frontier + 1 { advanceFrontier(dot.author, to: dot.sequence) }
    }

    /// Call this when every live record of a log up to `sequence` was delivered.
    package mutating func advanceFrontier(_ author: Author, to sequence: UInt64) {
        let tag = LogTag(author)
        var progress = logs[tag] ?? LogProgress()
        // If this server lags, `compare` has yet to check the old frontier for a fork, so keep it.
        guard sequence > progress.frontier, !logsAheadOfServer.contains(tag) else { return }
        if hasStates { status.flags.insert(.statesMayBeAhead) }
        recordGap(author, through: sequence)
        (progress.frontier, progress.commitHash) = (sequence, Self.unknownHash)
        progress.highest = max(progress.highest, sequence)
        set(progress, for: tag)
    }

    /// Skips a log up to `sequence`. This raises `highest` but not the frontier, so `sequence` may
    /// lie beyond corruption or a fork.
    mutating func markUnwanted(_ author: Author, upTo sequence: UInt64) {
        guard sequence > highestDelivered(of: author) else { return }
        var progress: LogProgress = logs[LogTag(author)] ?? LogProgress()
        progress.highest = sequence
        set(progress, for: LogTag(author))
    }

    /// Stores the hash of the commit at a log's frontier, so that another server can detect a fork.
    package mutating func saveCommitHash(
        _ log: LogName, at head: LogHead, commitHash: (LogName, UInt64) throws -> Digest?
    ) rethrows {
        let tag = LogTag(log.author)
        guard var progress = logs[tag], progress.commitHash == Self.unknownHash,
            !logsAheadOfServer.contains(tag)
        else { return }
        if let fork = head.forkStart {
            progress.frontier = min(progress.frontier, max(fork, 1) - 1)
        }
        progress.commitHash = try Self.shortCommitHash(
            containing: progress.frontier, of: log, head, commitHash)
        set(progress, for: tag)
    }

    /// Gives later states new event IDs, so that the consumer does not drop a repeated one.
    package mutating func renewEventIDs() { status.eventIDSalt &+= 1 }

    /// Call this when the consumer has exactly what this server stores. It completes a reset.
    package mutating func markCaughtUp() {
        status.flags.subtract([.statesMayBeAhead, .isResetting])
        if logsAheadOfServer.isEmpty { status.flags.insert(.isCurrentAtCursor) }
        isPastInitialLoad = true
    }

    /// Remembers skipped log entries for `takeGaps`. Skipped states are normal and are ignored.
    private mutating func recordGap(_ author: Author, through end: UInt64) {
        guard !hasStates, !isResetting else { return }
        let received: UInt64 = highestDelivered(of: author)
        guard end > received, isPastInitialLoad || received > 0 else { return }
        gaps[author, default: []].append((received + 1)...end)
    }

    private mutating func set(_ progress: LogProgress?, for tag: LogTag) {
        guard logs[tag] != progress else { return }
        logs[tag] = progress
        changedLogs.insert(tag)
    }

    private static func shortCommitHash(
        containing sequence: UInt64, of log: LogName, _ head: LogHead,
        _ lookUp: (LogName, UInt64) throws -> Digest?
    ) rethrows -> UInt64 {
        guard sequence > 0 else { return unknownHash }
        let id = sequence == head.frontier ? head.id : try lookUp(log, sequence)
        return id.map { ProgressText.abbreviation(of: $0.array) } ?? unknownHash
    }
}
