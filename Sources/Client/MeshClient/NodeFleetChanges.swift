// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Operators' signed changes to the groups of sites and to the seed addresses that servers dial.
extension NodeClient {
    package func fleetChanges() async throws -> FleetChangesView {
        try await get("/v1/fleet-changes")
    }

    package func submit(fleetChange document: [UInt8]) async throws -> FleetChangeStoredView {
        try await submit(document, "POST", to: "/v1/fleet-changes")
    }
}
