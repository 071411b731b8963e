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
    /// What all results in this process have beyond that.
    private static let bytesUsed: Mutex<Int> = Mutex(0)

    let footprint: QueryFootprint
    let delivery: Mutex<(any LiveDelivery)?> = Mutex(nil)
    private let validity: Mutex<Validity> = Mutex(.stale)
    /// This is held during a run, so that the other subscribers wait for its result.
    private let turn: AsyncSemaphore = AsyncSemaphore(permits: 1)
    private let last: Mutex<LiveResult> = Mutex(LiveResult())

    init(_ footprint: QueryFootprint) { self.footprint = footprint }

    deinit {
        let held: Int = Self.charge(for: last.withLock { $0 })
        Self.bytesUsed.withLock { $0 -= held }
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
    func value(orRun run: () async throws -> ResultPage) async throws -> LiveResult {
        try await turn.withPermit {
            if case .current = validity.withLock({ $0 }) { return last.withLock { $0 } }
            validity.withLock { $0 = .running }
            let result: ResultPage = try await run()
            let next = try LiveResult(result, to: footprint.query)
            try keep(next)
            // The cursor marks the page's end only if it has no offset; otherwise it is the start.
            let page = QueryFootprint.Page(
                end: result.next?.offset == 0 ? result.next?.cursor : nil,
                joinedKeys: result.joinedKeys)
            validity.withLock { if case .running = $0 { $0 = .current(page) } }
            return next
        }
    }

    private func keep(_ next: LiveResult) throws {
        let growth: Int = Self.charge(for: next) - Self.charge(for: last.withLock { $0 })
        try Self.bytesUsed.withLock { used in
            guard used + growth <= Self.bytesMax else {
                throw MeshError(
                    .busy,
                    "the large results of live queries may take \(Self.bytesMax >> 20) MiB in all; lower the limit, or select fewer fields"
                )
            }
            used += growth
        }
        last.withLock { $0 = next }
    }

    private static func charge(for result: LiveResult) -> Int {
        max(0, result.json.count - freeBytes)
    }
}
