// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Reads the stored log of any server, restarts it or dismisses it, through a central server.
extension NodeClient {
    /// A full log takes about half as many responses.
    private static let logPagesMax: Int = 128

    /// Fetches all matching lines. `earlier` remains set if the server offers implausibly many.
    package func log(of server: String, since: Int?, level: String?) async throws -> LogLinesView {
        let path: String =
            "/v1/ask/\(Path.escape(server))?question=logs&level=\(level ?? "trace")"
            + (since.map { "&since=\($0)" } ?? "")
        var log: LogLinesView = try await post(path)
        for _ in 1..<Self.logPagesMax {
            guard let before = log.earlier else { break }
            let page: LogLinesView = try await post("\(path)&before=\(before)")
            log.lines = page.lines + log.lines
            log.earlier = page.earlier
        }
        return log
    }

    package func restart(_ server: String) async throws {
        let path: String = "/v1/restarts/\(Path.escape(server))"
        _ = try await connection.perform(APICall(method: "POST", path: path))
    }

    package func dismiss(_ server: String, signature: String) async throws {
        let path: String = "/v1/departures/\(Path.escape(server))?signature=\(signature)"
        _ = try await connection.perform(APICall(method: "POST", path: path))
    }
}
