// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI

/// Posts to an HTTP server that is not part of a mesh, and keeps connections for the next request.
package struct WebClient: Sendable {
    private let connection: HTTPConnection

    package init(_ endpoint: Endpoint, timeout: Duration) {
        connection = HTTPConnection(endpoint: endpoint, patience: timeout, pool: ConnectionPool())
    }

    /// Sends a request that is safe to repeat. Redirects are not followed.
    ///
    /// - Returns: the status and, for an error status, the start of the response's text.
    package func post(
        _ path: String, headers: [(name: String, value: String)], body: [UInt8],
        idempotencyKey: String
    ) async throws -> (status: Int, detail: String) {
        let headers = headers + [("Idempotency-Key", idempotencyKey)]
        let call = Call(method: "POST", path: path, headers: headers, body: body)
        do { return (try await connection.answer(call).status, "") } catch let problem as Problem {
            // A problem document can name any status, but the response was an error.
            return (problem.status >= 400 ? problem.status : 500, problem.detail)
        }
    }
}
