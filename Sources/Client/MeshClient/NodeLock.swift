// SPDX-License-Identifier: Apache-2.0

internal import Foundation
public import MeshAPI

/// Unlocking a sealed server with a one-time code.
extension NodeClient {
    /// The challenge of a locked server. A server that is not locked does not have this route.
    public func lockStatus() async throws -> LockView { try await get("/v1/lock") }

    /// Asks a server that escrows the key of `server` for a code; only over the admin socket.
    public func unlockCode(for server: String, challenge: String) async throws -> String {
        let path: String =
            "/v1/unlock-codes/\(Self.escape(server))?challenge=\(Self.escape(challenge))"
        let body: UnlockCodeBody = try Self.decode(
            try await connection.answer(Call(method: "POST", path: path)))
        return body.code
    }

    /// Gives a code to the locked server, which then starts.
    public func unlock(code: String) async throws -> LockView {
        let call = Call(
            method: "POST", path: "/v1/lock", headers: [("Content-Type", "application/json")],
            body: Array(try MeshJSON.encode(UnlockCodeBody(code: code))))
        return try Self.decode(try await connection.answer(call))
    }
}
