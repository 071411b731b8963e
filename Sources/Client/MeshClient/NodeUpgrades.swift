// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// The requests of a host's installer of upgrades. They need the admin socket.
extension NodeClient {
    package func checkIn(_ report: UpgradeReport) async throws -> UpgradeOffer {
        try await send(APICall("POST", "/v1/upgrade", encoding: report))
    }

    /// Repeat this every few seconds until the turn is granted.
    package func requestTurn() async throws -> TurnView {
        try await post("/v1/turn")
    }

    package func endTurn() async throws {
        try await delete("/v1/turn")
    }
}
