// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshContent
internal import MeshCore
internal import MeshIdentity
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Follows the change feed and decodes the records about content (releases of published files).
struct ContentRecordReader {
    private static let pageSize = 500
    /// Only the namespaces that `decode` needs are read, because the others grow with the fleet.
    private static let namespaces: Set<String> = [
        ContentSpecification.namespace, ContentSpecification.statusNamespace,
        ContentSpecification.heartbeatNamespace, NamespacePolicy.meshNamespace,
    ]

    private let store: StoreReader
    private let logger: Logger
    private let isClosed: @Sendable () -> Bool
    private var position = FeedPosition.beginning
    /// Whether everything must be read: at the start, and after a failed read.
    private(set) var needsFullRead = true
    /// When each server wrote its status, in milliseconds by its own clock.
    private(set) var statusTimes: [NodeID: UInt64] = [:]
    /// When each rollback was first written, in milliseconds by the writer's clock.
    private var rollbackTimes: [Release: UInt64] = [:]
    /// The centre's latest heartbeat, and when it was read here.
    private(set) var heartbeat: (stamp: HybridTime, readAt: Instant)?

    init(store: StoreReader, logger: Logger, isClosed: @escaping @Sendable () -> Bool) {
        self.store = store
        self.logger = logger
        self.isClosed = isClosed
    }

    /// When a release was published. A rollback can be signed in advance, so its write time counts.
    func publicationTime(of release: Release) -> UInt64 {
        rollbackTimes[release] ?? release.created
    }

    /// Forgets what was read and reads everything again, because a revocation removed records.
    mutating func reload(at now: Instant) -> [RolloutRecord] {
        (statusTimes, rollbackTimes, heartbeat) = ([:], [:], nil)
        return [.reset] + readAll(at: now)
    }

    mutating func readAll(at now: Instant) -> [RolloutRecord] {
        let end = store.lastPosition
        var records: [RolloutRecord] = []
        needsFullRead = true
        do {
            for scope in try store.scopes() where Self.namespaces.contains(scope.namespace) {
                var after: RecordKey?
                while !isClosed() {
                    let page = try store.states(scope, after: after, limit: Self.pageSize)
                    records += page.flatMap { $0.versions.reversed() }
                        .compactMap { decode($0, in: scope, at: now) }
                    guard let last = page.last else { break }
                    after = last.key
                }
            }
            (position, needsFullRead) = (end, false)
        } catch {
            logger.log(
                .contentUnreadable, "Could not read the release records; retrying", error: error)
        }
        return records
    }

    /// Reads one range of the feed. The gaps between ranges contain only application writes.
    mutating func read(_ range: ClosedRange<FeedPosition>, at now: Instant) -> [RolloutRecord] {
        if needsFullRead { return readAll(at: now) }
        var records: [RolloutRecord] = []
        position = max(position, range.lowerBound)
        while !isClosed(), position < range.upperBound {
            let page = store.attempt("read the changes of content") { [position] in
                try store.changes(after: position, limit: Self.pageSize)
            }
            guard let (changes, next) = page else {
                needsFullRead = true
                break
            }
            guard next > position else { break }
            position = next
            records += changes.compactMap { change in
                change.version.flatMap { decode($0, in: change.scope, at: now) }
            }
        }
        return records
    }

    private mutating func decode(
        _ version: StoredVersion, in scope: Scope, at now: Instant
    ) -> RolloutRecord? {
        let record = version.record
        switch scope.namespace {
        case ContentSpecification.namespace:
            guard let signed = try? SignedRelease(decoding: record.body, root: store.identity.root)
            else { return nil }
            if signed.release.rollbackOf != 0 {
                let earliest: UInt64 = rollbackTimes[signed.release] ?? .max
                rollbackTimes[signed.release] = min(earliest, record.stamp.milliseconds)
            }
            return signed.isTrusted(under: store.identity.root)
                ? .release(signed)
                : .retired(channel: signed.release.channel, signed.release.number)
        case ContentSpecification.statusNamespace:
            // A server may report only on itself.
            guard let node = ChannelProgress.node(of: record.key), node == version.dot.author.node,
                let statuses = try? ChannelProgress.decode(record.body)
            else { return nil }
            statusTimes[node] = record.stamp.milliseconds
            return .status(node, statuses)
        case ContentSpecification.heartbeatNamespace:
            // Compare whole hybrid timestamps: their milliseconds stall after a clock ran ahead.
            if let heartbeat, heartbeat.stamp >= record.stamp { return nil }
            heartbeat = (record.stamp, now)
            return nil
        case NamespacePolicy.meshNamespace:
            return StageDecision(key: record.key.description).map { .decision($0) }
        default: return nil
        }
    }
}

/// The unread ranges of the change feed that contain writes to system namespaces.
struct UnreadFeedRanges {
    private static let rangesMax = 64
    private var ranges: [ClosedRange<FeedPosition>] = []

    /// - Returns: whether the list was empty, in which case the caller must schedule a read.
    mutating func add(_ update: FeedUpdate) -> Bool {
        defer {
            // At the limit the last range grows, and then includes application writes too.
            if let last = ranges.last,
                last.upperBound == update.after || ranges.count == Self.rangesMax
            {
                ranges[ranges.count - 1] = last.lowerBound...update.through
            } else {
                ranges.append(update.after...update.through)
            }
        }
        return ranges.isEmpty
    }

    mutating func take() -> [ClosedRange<FeedPosition>] { exchange(&ranges, with: []) }
}
