// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// The requests that unlock an encrypted server with a one-time code.
package struct LockClient: Sendable {
    private let node: NodeClient

    package init(_ node: NodeClient) { self.node = node }

    /// The challenge of a locked server. A server that is not locked does not have this route.
    package func status() async throws -> LockView { try await node.get("/v1/lock") }

    /// Asks a server that escrows the key of `server` for a code; only over the admin socket.
    package func issueCode(for server: String, challenge: String) async throws -> String {
        let path = "/v1/unlock-codes/\(Path.escape(server))?challenge=\(Path.escape(challenge))"
        let body: UnlockCodeBody = try NodeClient.decode(
            try await node.connection.perform(APICall(method: "POST", path: path)))
        return body.code
    }

    /// Gives a code to the locked server, which then starts.
    package func unlock(code: String) async throws -> LockView {
        let body = Array(try MeshJSON.encode(UnlockCodeBody(code: code)))
        return try await node.send("POST", "/v1/lock", body: body)
    }
}
