// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// The requests of a host's installer of upgrades. They need the admin socket.
extension NodeClient {
    package func checkIn(_ report: UpgradeReport) async throws -> UpgradeOffer {
        try await send("POST", "/v1/upgrade", body: Array(try MeshJSON.encode(report)))
    }

    /// Repeat this every few seconds until the turn is granted.
    package func requestTurn() async throws -> TurnView {
        try await post("/v1/turn")
    }

    package func endTurn() async throws {
        try await delete("/v1/turn")
    }
}
