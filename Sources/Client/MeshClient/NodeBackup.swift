// SPDX-License-Identifier: Apache-2.0

extension NodeClient {
    /// Passes a backup of the server to `receive` as a tar archive, piece by piece. It contains the
    /// server's keys, and is served only on the admin socket.
    ///
    /// - Throws: if the server refuses or the response is incomplete.
    public func backup(
        includingContent: Bool = false, receive: ([UInt8]) throws -> Void
    ) async throws {
        _ = try await connection.download(
            APICall(path: "/v1/backup?content=\(includingContent)"), receive: receive)
    }

    /// Reports a stored backup, which resets the age that the server shows. Needs the admin socket.
    package func confirmBackup() async throws {
        _ = try await connection.perform(APICall(method: "POST", path: "/v1/backup/completed"))
    }
}
