// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Reads the stored log of any server, or restarts it, through a central server.
package struct DiagnosisClient: Sendable {
    /// A full log takes about half as many responses.
    private static let pagesMax: Int = 128

    private let node: NodeClient

    package init(_ node: NodeClient) { self.node = node }

    /// Fetches all matching lines. `earlier` remains set if the server offers implausibly many.
    package func log(of server: String, since: Int?, level: String?) async throws -> LogLinesView {
        // An old server refuses a filter, so it cannot pass its tail off as the whole log.
        let path: String =
            "/v1/ask/\(Path.escape(server))?question=logs&level=\(level ?? "trace")"
            + (since.map { "&since=\($0)" } ?? "")
        var log: LogLinesView = try NodeClient.decode(try await post(path))
        for _ in 1..<Self.pagesMax {
            guard let before = log.earlier else { break }
            let page: LogLinesView = try NodeClient.decode(
                try await post("\(path)&before=\(before)"))
            log.lines = page.lines + log.lines
            log.earlier = page.earlier
        }
        return log
    }

    package func restart(_ server: String) async throws {
        _ = try await post("/v1/restarts/\(Path.escape(server))")
    }

    private func post(_ path: String) async throws -> APIResponse {
        try await node.connection.perform(APICall(method: "POST", path: path))
    }
}
