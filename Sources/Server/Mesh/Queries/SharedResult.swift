// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshIndex
internal import MeshQuery
internal import Synchronization

/// The result of a live query, computed once for all of its subscribers.
///
/// A run sets the state to `running` before it reads, and the index reports a change after it
/// commits. So either the run sees the change, or the report finds a result to invalidate.
final class SharedResult: Sendable {
    private enum Validity {
        case stale, running
        case current(QueryFootprint.Page)
    }

    private static let bytesMax: Int = 64 << 20
    /// Each result may have this size, so that large ones cannot keep ordinary ones out.
    private static let freeBytes: Int = 32 << 10
    /// What the results in this process have beyond that, by the client that first ran each.
    private static let bytesUsed: Mutex<[String: Int]> = Mutex([:])

    let footprint: QueryFootprint
    let delivery: Mutex<(any LiveDelivery)?> = Mutex(nil)
    private let validity: Mutex<Validity> = Mutex(.stale)
    private let payer: Mutex<String?> = Mutex(nil)
    /// This is held during a run, so that the other subscribers wait for its result.
    private let turn: AsyncSemaphore = AsyncSemaphore(permits: 1)
    private let last: Mutex<LiveResult> = Mutex(LiveResult())

    init(_ footprint: QueryFootprint) { self.footprint = footprint }

    deinit {
        guard let account = payer.withLock({ $0 }) else { return }
        _ = Self.reserve(-Self.charge(for: last.withLock { $0 }), for: account)
    }

    func invalidate() { validity.withLock { $0 = .stale } }

    /// Returns true if the result has just become stale.
    func invalidate(if isAffected: (QueryFootprint.Page?) -> Bool) -> Bool {
        switch validity.withLock({ $0 }) {
        case .stale: return false
        case .running: guard isAffected(nil) else { return false }
        case .current(let page): guard isAffected(page) else { return false }
        }
        invalidate()
        return true
    }

    /// After a failed run, the next caller tries again.
    func value(
        for account: String, orRun run: () async throws -> ResultPage
    ) async throws -> LiveResult {
        try await turn.withPermit {
            if case .current = validity.withLock({ $0 }) { return last.withLock { $0 } }
            validity.withLock { $0 = .running }
            let result: ResultPage = try await run()
            let next = try LiveResult(result, to: footprint.query)
            try keep(next, for: account)
            // The cursor marks the page's end only if it has no offset; otherwise it is the start.
            let page = QueryFootprint.Page(
                end: result.next?.offset == 0 ? result.next?.cursor : nil,
                joinedKeys: result.joinedKeys)
            validity.withLock { if case .running = $0 { $0 = .current(page) } }
            return next
        }
    }

    private func keep(_ next: LiveResult, for account: String) throws {
        let growth: Int = Self.charge(for: next) - Self.charge(for: last.withLock { $0 })
        let owner: String = payer.withLock { $0 } ?? account
        guard growth == 0 || Self.reserve(growth, for: owner) else {
            throw MeshError(
                .busy,
                "the large results of live queries may take \(Self.bytesMax >> 20) MiB, and half of that per client; lower the limit, or select fewer fields"
            )
        }
        payer.withLock { $0 = owner }
        last.withLock { $0 = next }
    }

    private static func reserve(_ growth: Int, for account: String) -> Bool {
        bytesUsed.withLock { used in
            let own: Int = used[account, default: 0] + growth
            guard own <= bytesMax / 2, used.values.reduce(growth, +) <= bytesMax else {
                return false
            }
            used[account] = own > 0 ? own : nil
            return true
        }
    }

    private static func charge(for result: LiveResult) -> Int {
        max(0, result.json.count - freeBytes)
    }
}
