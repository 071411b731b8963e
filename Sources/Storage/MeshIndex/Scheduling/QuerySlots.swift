// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Synchronization

/// Shares the index's reading connections so that a short query never waits for a long one.
///
/// Every query starts in a short slot. One that turns out to be long moves to a long slot and keeps
/// running. If none is free, it stops, waits for one and starts again.
struct QuerySlots: Sendable {
    /// A query calls this once when it turns out to be long, and must throw if it returns false.
    typealias Promotion = @Sendable () -> Bool

    private static let shortCount: Int = 3
    /// Long queries leave a core to other work.
    private static let longCount: Int = sysconf(Int32(_SC_NPROCESSORS_ONLN)) > 2 ? 2 : 1
    /// Together with SQL statements, this stays below the number of the store's reader threads.
    static let count: Int = shortCount + longCount

    private enum Stage {
        case short, promoted, refused
    }

    private let short: AsyncSemaphore = AsyncSemaphore(permits: shortCount)
    private let long: AsyncSemaphore = AsyncSemaphore(permits: longCount)

    func run<Value>(_ query: (@escaping Promotion) async throws -> Value) async throws
        -> Value
    {
        let stage: Mutex<Stage> = Mutex(.short)
        do {
            await short.acquire()
            defer { (stage.withLock { $0 == .promoted } ? long : short).release() }
            return try await query {
                let isPromoted: Bool = long.tryAcquire()
                stage.withLock { $0 = isPromoted ? .promoted : .refused }
                if isPromoted { short.release() }
                return isPromoted
            }
        } catch {
            guard stage.withLock({ $0 == .refused }) else { throw error }
        }
        return try await long.withPermit { try await query { true } }
    }
}
