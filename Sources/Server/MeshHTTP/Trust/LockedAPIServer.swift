// SPDX-License-Identifier: Apache-2.0

package import Logging
package import Mesh

/// The API of a locked server, which is one that waits for the key to its encrypted store. It
/// reports the status and accepts a one-time unlock code.
package struct LockedAPIServer: Sendable {
    private static let retryInterval: Duration = .seconds(5)

    private let lock: ServerLock
    private let listeners: StartupListeners

    package init(lock: ServerLock, configuration: APIConfiguration, logger: Logger) {
        self.lock = lock
        var configuration: APIConfiguration = configuration
        if configuration.isAnnounced { configuration.hosts.append(lock.announcedHost) }
        listeners = StartupListeners(configuration: configuration, logger: logger)
    }

    /// Serves until cancelled. The content port is for public screens, and stays shut.
    package func run() async {
        await withDiscardingTaskGroup { tasks in
            for audience: APIHandler.Audience in [.operators, .apps, .pages, .monitors] {
                tasks.addTask { await serve(audience) }
            }
        }
    }

    /// Retries binding, because after a power cut the host may get its address late.
    private func serve(_ audience: APIHandler.Audience) async {
        let handler = LockedHandler(
            lock: lock, audience: audience, hosts: { listeners.configuration.acceptedHosts },
            bodies: listeners.limits.bodies)
        var hasFailed: Bool = false
        while !Task.isCancelled {
            do { return try await listeners.serve(audience, with: handler) } catch {
                if !hasFailed {
                    listeners.logger.log(
                        .locked, "Cannot listen for \(audience) while locked; retrying: \(error)")
                }
                hasFailed = true
            }
            try? await Task.sleep(for: Self.retryInterval)
        }
    }
}
