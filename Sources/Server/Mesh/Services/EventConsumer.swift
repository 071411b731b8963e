// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshHealth
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore
internal import MeshTrust
internal import Synchronization

package typealias ServiceEvent = (id: String, record: MeshRecord, isRepeat: Bool)

/// Runs one holder's `ConsumerQueue`, and prepares its progress for storing. Blocks on the disk.
final class EventConsumer: Sendable {
    /// What becomes of the progress in the lease's record.
    enum ProgressUpdate {
        case changed(EventProgress)
        case unchanged
        case unconfirmed
    }

    private struct State {
        var queue: ConsumerQueue
        /// Errors may quote a record, so they stay out of the store and of the log.
        var errors: [String: String] = [:]
        var merged: [NodeID: LeaseRecord] = [:]
        var saved: EventProgress?
        var pace: ProgressPace = ProgressPace()
        /// The neighbours are known to have this server's records up to here.
        var confirmed: FeedPosition = .beginning
    }

    private static let errorLengthMax: Int = 500
    private static let confirmationTimeout: Duration = .milliseconds(500)

    let fence: UInt64
    let reader: EventReader
    private let state: Mutex<State>
    private var store: StoreReader { reader.records.writer.reader }

    init(_ reader: EventReader, record: LeaseRecord) throws {
        let own: NodeID = reader.records.writer.reader.identity.certificate.node
        let queue = ConsumerQueue(
            own: own, record: record, progress: try reader.storedProgress(),
            wall: reader.records.writer.reader.nowMs)
        self.reader = reader
        fence = record.fence
        state = Mutex(State(queue: queue))
    }

    var needsBarriers: Bool { state.withLock { $0.queue.needsBarriers } }

    func error(of id: String) -> String? { state.withLock { $0.errors[id] } }

    func report(_ request: EventRequest, now: Instant) {
        state.withLock { state in
            if let id = request.done {
                state.queue.report(id, isDone: true, now: now)
                state.pace.didHandleEvent()
            }
            guard let failure = request.failed else { return }
            state.queue.report(failure.id, isDone: false, now: now)
            let isLong: Bool = failure.error.unicodeScalars.count > Self.errorLengthMax
            let start = String.UnicodeScalarView(
                failure.error.unicodeScalars.prefix(Self.errorLengthMax))
            state.errors[failure.id] = String(start) + (isLong ? "…" : "")
            let ids: [String] = state.queue.progress.failed.map(\.id)
            state.errors = state.errors.filter { ids.contains($0.key) }
        }
    }

    /// Takes up the stored progress whenever the lease's records have changed.
    func merge(_ records: [NodeID: LeaseRecord]) throws {
        guard state.withLock({ $0.merged != records }) else { return }
        let stored: EventProgress = try reader.storedProgress()
        state.withLock { state in
            state.queue.merge(stored)
            state.merged = records
        }
    }

    func next(reach: SiteReach, now: Instant) throws -> ServiceEvent? {
        try state.withLock { state -> ServiceEvent? in
            var others: [NodeID: LeaseRecord] = try reader.records.all()[reader.name] ?? [:]
            others[store.identity.certificate.node] = nil
            guard
                let next = try state.queue.next(
                    from: reader, others: others, reach: reach, now: now)
            else { return nil }
            return (id: next.event.place.id, record: next.event.payload, isRepeat: next.isRepeat)
        }
    }

    /// Gives up the failed events that an operator has dropped, and measures the rest.
    func survey() throws -> ServiceFacts {
        for place in state.withLock({ $0.queue.progress.failed })
        where try reader.records.isDropped(place.id, of: reader.name) {
            state.withLock { $0.queue.drop(place) }
        }
        try noticeDeletedProgress()
        let progress: EventProgress = state.withLock { $0.queue.progress }
        var facts = ServiceFacts(name: reader.name)
        facts.backlog = try reader.backlog(after: progress.done)
        facts.failed = progress.failed.count
        return facts
    }

    /// Makes a save due if the store has lost progress, as when a retirement arrives late.
    private func noticeDeletedProgress() throws {
        guard let saved: EventProgress = state.withLock({ $0.saved }) else { return }
        let stored: [String: UInt64] = try reader.storedProgress().done
        guard saved.done.contains(where: { (stored[$0.key] ?? 0) < $0.value }) else { return }
        state.withLock { state in
            state.saved = nil
            state.pace = ProgressPace()
        }
    }

    /// Whether it is time to store the progress. A change of the failed events does not wait.
    func isDue(isIdle: Bool, now: Instant) -> Bool {
        state.withLock { state in
            state.queue.progress.failed != (state.saved?.failed ?? [])
                || state.pace.allowsSave(isIdle: isIdle, now: now)
        }
    }

    func didSave(now: Instant) { state.withLock { $0.pace.didSave(now: now) } }

    /// The lease's record has gone back to `stored`, so the progress must be saved again.
    func didRevert(to stored: EventProgress?) { state.withLock { $0.saved = stored } }

    /// Prepares the progress for the lease's record.
    ///
    /// Progress must not outlive what the handler wrote, which is in other logs. So the neighbours
    /// that respond must first confirm every namespace that has changed.
    func progressToStore(confirmedBy neighbours: Int, _ confirmer: Confirmer) async throws
        -> ProgressUpdate
    {
        let before: State = state.withLock { $0 }
        let progress: EventProgress = before.queue.progress
        guard progress != before.saved else { return .unchanged }
        let end: FeedPosition = store.lastPosition
        let certificate: Certificate = store.fleetConfig.certificate
        let changed: [Scope] = try store.scopes().filter {
            !$0.isBuiltIn && certificate.allows(.read, $0)
                && store.skipUnchanged($0.namespace, after: before.confirmed) < end
        }
        let pending = PendingRequest(
            parts: changed.map { PendingRequest.Part(scope: $0, dots: []) }, time: nil)
        let level: AckLevel = neighbours == 0 ? .local : .site(neighbours + 1)
        let isConfirmed: Bool = await withCheckedContinuation { continuation in
            confirmer.confirm(pending, at: level, within: Self.confirmationTimeout) {
                continuation.resume(returning: $0.isMet)
            }
        }
        guard isConfirmed else { return .unconfirmed }
        let recent: EventProgress = try await reader.records.shorten(progress, of: reader.name)
        state.withLock { state in
            state.saved = progress
            state.confirmed = end
        }
        return .changed(recent)
    }
}
