// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshStore
internal import MeshTransport
internal import Synchronization

/// Stops a node from acting while its database is unavailable, and restarts it if it has lost its
/// lease. It never waits for the database.
struct LeaseMonitor {
    private static let interval = Duration.milliseconds(250)

    let node: MeshNode
    let lease: any LeasedStore

    /// Runs until the task is cancelled or a restart is requested.
    func run() async {
        // The start tolerates failed reads, but the node must not run without its revocations.
        if lease.failureCount > 0 { return restart("the database failed during the start") }
        var wasAvailable = true
        while (try? await Task.sleep(for: Self.interval)) != nil {
            let availability = lease.availability
            if case .lost(let reason) = availability { return restart(reason) }
            if let error = availability.error {
                if wasAvailable {
                    node.logger.log(.databaseUnavailable, "Refusing writes: \(error)")
                }
                node.store.dropCaches()
            } else if !wasAvailable {
                node.logger.log(.databaseAvailable, "The database is available again")
                node.syncNow()
            }
            wasAvailable = availability == .available
            // Without links, the sites dial their other seeds and find the standby.
            if !availability.isExclusive { for link in node.connections.all { link.close() } }
        }
    }

    private func restart(_ reason: String) {
        node.store.dropCaches()
        node.logger.log(.leaseLost, "Restarting because \(reason)")
        node.renewal.withLock { $0 = .now }
    }
}
