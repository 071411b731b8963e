// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
package import MeshCore
package import MeshReplication
package import MeshRules
internal import Synchronization

/// Blocking store operations for retention and erasure, which run on a reader thread.
package struct PurgeJobs: Sendable {
    private static let noticesPerJob = 4096

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }

    func wait<Value: Sendable>(
        for job: (@escaping @Sendable (Result<Value, StoreError>) -> Void) -> StoreJob
    ) throws(StoreError) -> Value {
        let done = DispatchSemaphore(value: 0)
        let outcome = Mutex<Result<Value, StoreError>?>(nil)
        writer.submit(
            job { result in
                outcome.withLock { $0 = result }
                done.signal()
            })
        done.wait()
        return try (outcome.withLock { $0 } ?? .failure(.closed)).get()
    }

    func run(_ job: PurgeJob) throws(StoreError) { try wait { .purge(job, $0) } }

    /// Stops waiting for corrupt records that were superseded, as many as fit in one job. The rest
    /// need another call. This reads the database, but does not wait for the writer.
    package func closeHoles(_ holes: SequenceSet, of log: LogName) throws {
        let batch: SequenceSet = try store.read { snapshot in
            var taken: [ClosedRange<UInt64>] = []
            var byteCount: Int = 0
            for sequence in holes.ranges.joined() {
                if byteCount >= PurgeSweep.bytesPerJob { break }
                taken.append(sequence...sequence)
                for row in try snapshot.rows(of: log, in: sequence...sequence) {
                    byteCount += PurgeSweep.cost(of: row)
                }
            }
            return SequenceSet(taken)
        }
        let job: PurgeJob = .closeHoles(log, batch)
        writer.submit(.purge(job) { [store] in store.report($0, of: "close a log's holes") })
    }

    func write(_ requests: [WriteRequest]) throws(StoreError) {
        for request in requests { _ = try wait { .write(request, $0) } }
    }

    /// Whether this server may write a scope's purge lists, which name the records to remove.
    func mayWriteLists(_ scope: Scope) -> Bool {
        NamespacePolicy.purgeLists.admits(store.certificates.own, to: PurgeList.scope(for: scope))
            && !store.revoked.contains(store.identity.certificate)
    }

    func purgeListRecords(of scope: Scope) throws -> [KeyState] {
        try store.read(allOf: PurgeList.scope(for: scope)) { snapshot in
            let states = try snapshot.listAll(
                in: PurgeList.scope(for: scope), prefix: PurgeList.prefix(for: scope))
            return snapshot.corruptItems.isEmpty ? states : nil
        } ?? { throw ScopeScan.Incomplete() }()
    }

    func purgeLists(of scope: Scope) throws -> ScopePurgeLists {
        ScopePurgeLists(of: scope, try purgeListRecords(of: scope))
    }

    /// Returns each log's last expired entry that a wrong clock had dated in the future. An erasure
    /// selects records by timestamp, so it would miss any surviving copy of such an entry. The
    /// erasure must therefore name the returned IDs explicitly.
    package func futureDatedDots(in scope: Scope) throws -> [Dot] {
        let futureDated: DotSet = try purgeLists(of: scope).futureDated
        if futureDated.isEmpty { return [] }
        // Ignore dots past a log's known end: a forged one would erase the key's later writes.
        return futureDated.intersection(try ScopeScan(scope, in: store) {}.writtenDots).ends
    }

    /// Adds a sample (the time and the feed's end) to a stored `FeedTimeline`. The samples tell how
    /// old a feed position is even after the clock has been set back.
    func updateTimeline(_ name: String, at now: UInt64, interval: Duration, span: Duration) throws
        -> FeedTimeline
    {
        let metadataKey = "timeline/\(name)"
        let stored = FeedTimeline(decoding: try store.read { try $0.metadata(metadataKey) })
        var timeline = stored
        timeline.addSample(end: store.lastPosition, at: now, interval: interval, span: span)
        if timeline != stored { try run(.metadata(metadataKey, timeline.encoded)) }
        return timeline
    }

    /// Saves whether the clock has fallen behind the feed or caught up with it.
    @discardableResult
    func updateStalls() throws -> FeedStalls {
        let metadataKey: String = "stalls"
        let stored = FeedStalls(decoding: try store.read { try $0.metadata(metadataKey) })
        let stalledAt: FeedPosition? = store.process.read { $0.stalledFeedEnd }
        var stalls: FeedStalls = stored
        stalls.update(stalledAt: stalledAt, end: store.lastPosition, now: store.nowMs)
        if stalls != stored { try run(.metadata(metadataKey, stalls.encoded)) }
        if stalledAt != nil { store.process.forgetStalledFeedEnd() }
        return stalls
    }

    /// Call this within `exclusively`, before dropping a removal from the feed. A consumer with an
    /// earlier cursor would otherwise never learn of that removal.
    func raiseHorizon(to positions: [Scope: FeedPosition]) throws(StoreError) {
        var horizon: FeedHorizon = store.purging.horizon.withLock { $0 }
        let metadata: [String: [UInt8]] = horizon.raise(to: positions)
        guard !metadata.isEmpty else { return }
        try run(.metadataBatch(metadata))
        store.purging.horizon.withLock { $0 = horizon }
    }

    /// Deletes the feed's notices of removed records, which contain their keys, up to a position.
    ///
    /// - Parameter scope: Nil for all scopes.
    package func removeFeedNotices(of scope: Scope?, through position: FeedPosition) throws {
        while true {
            let batch: [Scope: FeedPosition] = try store.read {
                try $0.lastRemovals(of: scope, through: position, limit: Self.noticesPerJob)
            }
            guard let last = batch.values.max() else { return }
            try raiseHorizon(to: batch)
            try run(.removeFeedNotices(of: scope, through: last))
        }
    }
}
