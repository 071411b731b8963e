// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshEngine
package import MeshReplication
package import MeshRules
package import MeshStore
internal import MeshTrust
internal import Synchronization

/// Holds the writes that wait for other servers: for counter rights, or for acknowledgements.
///
/// Every reply is called exactly once, on any thread, even if the node stops.
package final class WriteCoordinator: Sendable {
    package typealias Reply = @Sendable (Result<[Receipt], StoreError>) -> Void

    /// A neighbour may transfer fewer rights than a write needs, so the write is tried again.
    private static let attemptsMax: Int = 16
    /// The engine starts its timeout slightly later than the timer that makes it look.
    private static let timerMargin: Duration = .milliseconds(5)

    private let store: Store
    private let scheduler: any RuntimeScheduler
    private let acknowledgements = Mutex(PendingReplies<Acknowledgements.Reached>())
    private let rightsSearches = Mutex(PendingReplies<Bool>())

    init(store: Store, scheduler: any RuntimeScheduler) {
        (self.store, self.scheduler) = (store, scheduler)
    }

    /// Stores a write. If a bounded counter lacks rights, it asks the neighbours for them first.
    package func write(_ request: WriteRequest, within wait: Duration, reply: @escaping Reply) {
        write(request, deadline: scheduler.now.advanced(by: wait), attempt: 1, reply: reply)
    }

    /// Waits until enough servers hold a durable write of this one, or until the wait is over.
    ///
    /// - Parameter dot: the last dot of the write.
    package func acknowledge(
        _ dot: Dot, in scope: Scope, _ level: AckLevel, within wait: Duration,
        reply: @escaping @Sendable (Acknowledgements.Reached) -> Void
    ) {
        let deadline: Instant = scheduler.now.advanced(by: wait)
        let timer = scheduler.post(.writeTimerFired, after: wait, repeating: nil)
        guard let number = acknowledgements.withLock({ $0.add(reply, timer: timer) }) else {
            return reply(onlyHere)
        }
        let want = Acknowledgements.Want(
            number: number, log: LogName(scope: scope, author: dot.author), through: dot.sequence,
            level: level, until: deadline)
        if !scheduler.post(.acknowledge(want)) { acknowledged(number, onlyHere) }
    }

    func acknowledged(_ number: UInt64, _ reached: Acknowledgements.Reached) {
        acknowledgements.withLock { $0.remove(number) }?(reached)
    }

    func rightsSearchEnded(_ number: UInt64, hasRights: Bool) {
        rightsSearches.withLock { $0.remove(number) }?(hasRights)
    }

    func stop() {
        for reply in acknowledgements.withLock({ $0.close() }) { reply(onlyHere) }
        for reply in rightsSearches.withLock({ $0.close() }) { reply(false) }
    }

    private var onlyHere: Acknowledgements.Reached {
        Acknowledgements.Reached(holders: [store.identity.certificate.node], isMet: false)
    }

    private func write(
        _ request: WriteRequest, deadline: Instant, attempt: Int, reply: @escaping Reply
    ) {
        store.write(request) { [self] result in
            guard case .failure(.floor(let shortage)) = result, attempt < Self.attemptsMax,
                scheduler.now < deadline
            else { return reply(result) }
            seekRights(shortage, deadline: deadline) { [self] hasRights in
                guard hasRights else { return reply(result) }
                scheduler.runStoreWork(mayBlock: false) {
                    self.write(request, deadline: deadline, attempt: attempt + 1, reply: reply)
                }
            }
        }
    }

    /// - Parameter reply: takes whether a neighbour that was asked has committed something since.
    private func seekRights(
        _ shortage: FloorShortage, deadline: Instant, reply: @escaping @Sendable (Bool) -> Void
    ) {
        guard !shortage.holders.isEmpty else { return reply(false) }
        let interval: Duration = RightsSearch.patience + Self.timerMargin
        let timer = scheduler.post(
            .writeTimerFired, after: min(interval, deadline.since(scheduler.now)),
            repeating: interval
        )
        guard let number = rightsSearches.withLock({ $0.add(reply, timer: timer) }) else {
            return reply(false)
        }
        let want = RightsSearch.Want(
            number: number, shortage.lacking, holders: shortage.holders, until: deadline)
        if !scheduler.post(.seekRights(want)) { rightsSearchEnded(number, hasRights: false) }
    }
}

/// Replies that wait for the engine, by the number under which it knows them.
private struct PendingReplies<Value> {
    typealias Reply = @Sendable (Value) -> Void

    private var entries: [UInt64: (reply: Reply, timer: RuntimeScheduler.Cancellation)] = [:]
    private var lastNumber: UInt64 = 0
    private var isClosed: Bool = false

    /// - Returns: nil once the node stops. The timer is cancelled then.
    mutating func add(
        _ reply: @escaping Reply, timer: @escaping RuntimeScheduler.Cancellation
    ) -> UInt64? {
        guard !isClosed else {
            timer()
            return nil
        }
        lastNumber += 1
        entries[lastNumber] = (reply, timer)
        return lastNumber
    }

    mutating func remove(_ number: UInt64) -> Reply? {
        guard let entry = entries.removeValue(forKey: number) else { return nil }
        entry.timer()
        return entry.reply
    }

    mutating func close() -> [Reply] {
        isClosed = true
        return entries.keys.sorted().compactMap { remove($0) }
    }
}
