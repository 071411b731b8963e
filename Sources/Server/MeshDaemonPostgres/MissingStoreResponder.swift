// SPDX-License-Identifier: Apache-2.0

import Logging
import Mesh
import MeshHTTP

/// Keeps the API's ports open with 503 for as long as the store is missing.
actor MissingStoreResponder {
    private let server: UnavailableServer
    private let logger: Logger
    private var running: Task<Void, Never>?

    init(configuration: APIConfiguration, logger: Logger) {
        server = UnavailableServer(configuration: configuration, logger: logger)
        self.logger = logger
    }

    func start() {
        guard running == nil else { return }
        running = Task { [server, logger] in
            do { try await server.run() } catch {
                logger.log(.storeMissing, "Cannot respond 503 while waiting: \(error)")
            }
        }
    }

    /// Returns once the ports are free.
    func stop() async {
        guard let task: Task<Void, Never> = running.take() else { return }
        task.cancel()
        await task.value
    }
}
