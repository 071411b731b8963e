// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
package import MeshRules
package import MeshStore
internal import MeshTrust
internal import Synchronization

/// Coordinates the writes that wait for other servers.
///
/// A decrement of a bounded counter may wait for *rights*, the amount that this server may
/// subtract. A stored write may wait for acknowledgements from replicas. A refused write may wait
/// for a *fence*: each other server of the site (*neighbour*) promises never to apply the request.
/// Every reply is called exactly once, on any thread, even if the node stops.
package final class WriteCoordinator: Sendable {
    package typealias Reply = @Sendable (Result<[Receipt], StoreError>) -> Void

    /// Added to a timer, so that it fires after the engine's timeout, which starts slightly later.
    private static let timerMargin: Duration = .milliseconds(5)
    /// A fence needs a disk write at each neighbour, however little of the client's wait is left.
    private static let fenceTimeoutMin: Duration = .milliseconds(500)

    private let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    private let scheduler: any RuntimeScheduler
    private let acknowledgements = Mutex(PendingReplies<AckTracker.Status>())
    private let rightsSearches = Mutex(PendingReplies<Bool>())
    private let fenceRounds = Mutex(PendingReplies<Bool>())
    /// For each idempotency key, how many attempts are waiting for rights and will then be retried.
    private let waitingAttempts = Mutex<[String: Int]>([:])

    init(writer: StoreWriter, scheduler: any RuntimeScheduler) {
        (self.writer, self.scheduler) = (writer, scheduler)
    }

    package var confirmer: Confirmer { Confirmer(store: store, writes: self, scheduler: scheduler) }

    /// Stores a write. If a bounded counter lacks rights, it asks the neighbours for them first.
    package func write(_ request: WriteRequest, within wait: Duration, reply: @escaping Reply) {
        let deadline: Instant = scheduler.now.advanced(by: wait)
        writer.write(request) { [self] result in
            handleResult(request, result, deadline: deadline, maySeekRights: true, reply: reply)
        }
    }

    /// Waits for at most `wait` until enough servers include this one's state of some scopes.
    /// `AckTracker.PendingWrite` explains the parameters.
    func acknowledge(
        _ parts: [AckTracker.Part], since: Instant, _ level: AckLevel, within wait: Duration,
        reply: @escaping @Sendable (AckTracker.Status) -> Void
    ) {
        let deadline: Instant = scheduler.now.advanced(by: wait)
        guard let number = acknowledgements.withLock({ $0.add(reply, timer: nil) }) else {
            return reply(localOnly)
        }
        let waiting = AckTracker.PendingWrite(
            number: number, parts: parts, since: since, level: level,
            deadline: deadline)
        if !scheduler.post(.acknowledge(waiting)) { acknowledged(number, localOnly) }
    }

    func acknowledged(_ number: UInt64, _ status: AckTracker.Status) {
        acknowledgements.withLock { $0.remove(number) }?(status)
    }

    func rightsSearchEnded(_ number: UInt64, mayHaveRights: Bool) {
        rightsSearches.withLock { $0.remove(number) }?(mayHaveRights)
    }

    func fenceRoundEnded(_ number: UInt64, isComplete: Bool) {
        fenceRounds.withLock { $0.remove(number) }?(isComplete)
    }

    func stop() {
        for reply in fenceRounds.withLock({ $0.close() }) { reply(false) }
        for reply in acknowledgements.withLock({ $0.close() }) { reply(localOnly) }
        for reply in rightsSearches.withLock({ $0.close() }) { reply(false) }
    }

    private var localOnly: AckTracker.Status {
        AckTracker.Status(holders: [store.identity.certificate.node], isMet: false)
    }

    /// Replies, or asks neighbours for missing rights and retries the write until `deadline`. After
    /// a failed search, one last attempt shows whether the counter's value itself is too low.
    private func handleResult(
        _ request: WriteRequest, _ result: Result<[Receipt], StoreError>, deadline: Instant,
        maySeekRights: Bool, reply: @escaping Reply
    ) {
        guard case .failure(let error) = result else { return reply(result) }
        // `.floor` means that a decrement exceeds this server's rights.
        guard case .refused(.floor(let shortage)) = error, !shortage.isValueTooLow, maySeekRights,
            scheduler.now < deadline
        else { return refuse(request, with: error, deadline: deadline, reply: reply) }
        countWaiting(request, by: 1)
        seekRights(shortage, deadline: deadline) { [self] mayHaveRights in
            scheduler.runStoreWork(mayBlock: false) {
                self.writer.write(request) { result in
                    self.countWaiting(request, by: -1)
                    self.handleResult(
                        request, result, deadline: deadline, maySeekRights: mayHaveRights,
                        reply: reply)
                }
            }
        }
    }

    private func countWaiting(_ request: WriteRequest, by change: Int) {
        guard let key = request.idempotency?.name else { return }
        waitingAttempts.withLock { counts in
            let count: Int = counts[key, default: 0] + change
            counts[key] = count == 0 ? nil : count
        }
    }

    private func refuse(
        _ request: WriteRequest, with error: StoreError, deadline: Instant, reply: @escaping Reply
    ) {
        guard let key = request.idempotency?.name else { return reply(.failure(error)) }
        // Do not report a definite refusal if this server may have more rights than it knows.
        // Records of the counter may still be missing. This server may also inherit the rights of a
        // removed neighbour, once the last decrements of that neighbour arrive.
        if case .refused(.floor(let shortage)) = error.cause,
            store.rights.directory.isCatchingUp(on: shortage.missingRights.scope)
                || (store.rights.directory.awaitsFormerServers && !shortage.isValueTooLow)
        {
            return reply(.failure(.refused(.outcomeUnknown(.rightsUnconfirmed))))
        }
        let isWaiting: Bool = waitingAttempts.withLock { $0[key] != nil }
        switch RefusalDecision(error, of: request, hasWaitingAttempt: isWaiting) {
        case .respond(let response): reply(.failure(response))
        case .fence(let fence):
            let wait: Duration = deadline.since(scheduler.now)
            fenceSite(fence, within: max(wait, Self.fenceTimeoutMin)) { isFinal in
                reply(.failure(isFinal ? error : .refused(.outcomeUnknown(.notFenced))))
            }
        }
    }

    /// Stores `fence` at the neighbours first. If that fails, this server can still apply a retry.
    private func fenceSite(
        _ fence: RequestFence, within wait: Duration, reply: @escaping @Sendable (Bool) -> Void
    ) {
        let finish: @Sendable (Bool) -> Void = { [writer, scheduler] isComplete in
            guard isComplete else { return reply(false) }
            scheduler.runStoreWork(mayBlock: false) { writer.retries.fence(fence, done: reply) }
        }
        let deadline: Instant = scheduler.now.advanced(by: wait)
        let timer = scheduler.post(.writeTimerFired, after: wait, repeating: nil)
        guard let number = fenceRounds.withLock({ $0.add(finish, timer: timer) }) else {
            return reply(false)
        }
        let round = FenceRound(number: number, fence: fence, deadline: deadline)
        if !scheduler.post(.fence(round)) { fenceRoundEnded(number, isComplete: false) }
    }

    /// - Parameter reply: receives true if a neighbour that was asked has since committed records,
    ///   which may contain the rights.
    private func seekRights(
        _ shortage: FloorShortage, deadline: Instant, reply: @escaping @Sendable (Bool) -> Void
    ) {
        let interval: Duration = RightsSearch.holderTimeout + Self.timerMargin
        let timer = scheduler.post(
            .writeTimerFired, after: min(interval, deadline.since(scheduler.now)),
            repeating: interval
        )
        guard let number = rightsSearches.withLock({ $0.add(reply, timer: timer) }) else {
            return reply(false)
        }
        let waiting = RightsSearch.WaitingWrite(
            number: number, shortage.missingRights, holders: shortage.holders,
            laterNeeds: shortage.laterNeeds,
            until: deadline)
        if !scheduler.post(.seekRights(waiting)) { rightsSearchEnded(number, mayHaveRights: false) }
    }
}

/// Replies that wait for the engine, by the number under which it knows them.
private struct PendingReplies<Value> {
    typealias Reply = @Sendable (Value) -> Void

    private var entries: [UInt64: (reply: Reply, timer: RuntimeScheduler.Cancellation?)] = [:]
    private var lastNumber: UInt64 = 0
    private var isClosed: Bool = false

    /// - Returns: nil once the node stops. The timer is cancelled then.
    mutating func add(_ reply: @escaping Reply, timer: RuntimeScheduler.Cancellation?) -> UInt64? {
        guard !isClosed else {
            timer?()
            return nil
        }
        lastNumber += 1
        entries[lastNumber] = (reply, timer)
        return lastNumber
    }

    mutating func remove(_ number: UInt64) -> Reply? {
        guard let entry = entries.removeValue(forKey: number) else { return nil }
        entry.timer?()
        return entry.reply
    }

    mutating func close() -> [Reply] {
        isClosed = true
        return entries.keys.sorted().compactMap { remove($0) }
    }
}
