// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import NIOCore
internal import NIOPosix
internal import Synchronization

extension MeshNode {
    /// Writes. Where a counter's floor is in the way, neighbours are asked for rights first.
    ///
    /// - Parameters:
    ///   - wait: how long the app is ready to wait for them.
    ///   - reply: takes the outcome, on any thread, once.
    func write(
        _ request: WriteRequest, within wait: Duration,
        reply: @escaping @Sendable (Result<[Receipt], StoreError>) -> Void
    ) {
        write(request, until: now.advanced(by: wait), tries: Self.triesMax, reply: reply)
    }

    /// How often a write is tried. What comes of a neighbour need not be what was asked for.
    private static let triesMax = 16

    private func write(
        _ request: WriteRequest, until: Instant, tries: Int,
        reply: @escaping @Sendable (Result<[Receipt], StoreError>) -> Void
    ) {
        store.write(request) { result in
            guard case .failure(.floor(let shortage)) = result, tries > 1, self.now < until else {
                return reply(result)
            }
            self.seek(shortage, until) { hasNews in
                guard hasNews else { return reply(result) }
                self.write(request, until: until, tries: tries - 1, reply: reply)
            }
        }
    }

    /// - Parameter reply: takes whether a neighbour that was asked has written something since.
    private func seek(
        _ shortage: FloorShortage, _ until: Instant, reply: @escaping @Sendable (Bool) -> Void
    ) {
        guard !shortage.holders.isEmpty else { return reply(false) }
        // A little later than the engine counts, which hears of it a little later.
        let delay = TimeAmount.nanoseconds(RightsSearch.patience.nanoseconds) + .milliseconds(5)
        let first = min(delay, .nanoseconds(until.since(now).nanoseconds))
        let patience = group.next().scheduleRepeatedTask(initialDelay: first, delay: delay) { _ in
            _ = self.post(.patienceEnded)
        }
        let added = seeking.withLock { $0.add(reply) { patience.cancel() } }
        guard let number = added else {
            patience.cancel()
            return reply(false)
        }
        let want = RightsSearch.Want(
            number: number, shortage.lacking, holders: shortage.holders, until: until)
        if !post(.seekRights(want)) { rightsSought(number, from: nil) }
    }

    func rightsSought(_ number: UInt64, from holder: CounterRights.Holder?) {
        seeking.withLock { $0.take(number) }?(holder != nil)
    }

    /// The node ends: whoever waits is told what is so.
    func endSeeking() {
        for reply in seeking.withLock({ $0.end() }) { reply(false) }
    }
}
