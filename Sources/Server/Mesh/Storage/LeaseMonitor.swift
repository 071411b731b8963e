// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshEngine
internal import MeshStore
internal import MeshTransport

/// Watches the lease that gives this process, and not a standby, the use of a store in a database
/// server. It closes all links while a standby may have taken over, and restarts the node once the
/// lease is lost.
struct LeaseMonitor {
    private static let interval = Duration.milliseconds(250)

    let lease: any LeasedStore
    let store: StoreReader
    let connections: LinkTable
    let engine: EngineHandle
    let lifecycle: Lifecycle
    let logger: Logger

    /// Runs until it is cancelled or requests a restart. It never waits for the database.
    func run(on clock: any NodeClock) async {
        // Startup continues after some failed reads, so the node restarts to repeat them.
        if lease.failureCount > 0 { return restart("the database failed during the start") }
        var wasAvailable = true
        while (try? await clock.sleep(for: Self.interval)) != nil {
            let availability = lease.availability
            if case .lost(let reason) = availability { return restart(reason) }
            if let error = availability.error {
                if wasAvailable {
                    logger.log(.databaseUnavailable, "Refusing writes: \(error)")
                }
                store.dropCaches()
            } else if !wasAvailable {
                logger.log(.databaseAvailable, "The database is available again")
                engine.post(.syncNow)
                // Beacons may have stopped, and a neighbour would blame multicast for the silence.
                engine.post(.networkChanged)
            }
            wasAvailable = availability == .available
            // Without links, the sites dial their other seeds and find the standby.
            if !availability.isExclusive { for link in connections.all { link.close() } }
        }
    }

    private func restart(_ reason: String) {
        store.dropCaches()
        logger.log(.leaseLost, "Restarting because \(reason)")
        lifecycle.requestRestart()
    }
}
