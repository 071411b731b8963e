// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshStore
internal import Synchronization

/// Counts the failures of store operations that have no caller, and logs each kind once a minute.
final class StoreFailureLog: Sendable {
    private static let interval: Duration = .seconds(60)

    private let counters: NodeCounters
    private let logger: Logger
    /// The keys are string literals, so this cannot grow without bound.
    private let lastLogged = Mutex<[String: Duration]>([:])

    init(counters: NodeCounters, logger: Logger) {
        (self.counters, self.logger) = (counters, logger)
    }

    func record(_ operation: String, _ error: any Error, at now: Duration) {
        // A node that stops or leaves refuses its own remaining work.
        if error is CancellationError || error as? StoreError == .closed { return }
        counters.count(.storeOperationFailed)
        let isDue: Bool = lastLogged.withLock { last in
            if let time = last[operation], now - time < Self.interval { return false }
            last[operation] = now
            return true
        }
        if isDue { logger.log(.storeOperationFailed, "Cannot \(operation): \(error)") }
    }
}
