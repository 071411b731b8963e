// SPDX-License-Identifier: Apache-2.0

package import Logging
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// Responds 503 on the API's ports while a server waits for its store.
package struct UnavailableServer: Sendable {
    private struct Handler: RequestHandler {
        func admit(_ request: Request, mayBlock: Bool) -> Admission? {
            // The liveness probes pass, because a restart would not bring the store back.
            if request.path == "/livez" || request.path == "/healthz" {
                return Admission(.respond(.plain("ok\n")))
            }
            let problem = Problem(
                .storage, "this server's store is missing or incomplete; see the server's log")
            return Admission(.respond(Response(error: problem)))
        }

        func response(for error: any Error) -> Response { Response(error: error) }

        func decorate(_ response: inout Response, for request: Request) {
            response.headers.add(Gatekeeper.sandboxHeaders)
        }
    }

    private let configuration: APIConfiguration
    private let logger: Logger

    package init(configuration: APIConfiguration, logger: Logger) {
        (self.configuration, self.logger) = (configuration, logger)
    }

    /// Serves until the task is cancelled.
    package func run() async throws {
        let listeners = StartupListeners(configuration: configuration, logger: logger)
        try await withThrowingTaskGroup(of: Void.self) { tasks in
            for audience: APIHandler.Audience in [.apps, .content, .monitors] {
                tasks.addTask { try await listeners.serve(audience, with: Handler()) }
            }
            while try await tasks.next() != nil {}
        }
    }
}
