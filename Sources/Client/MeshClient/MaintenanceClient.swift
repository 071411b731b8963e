// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// The requests of an operator's scheduled jobs. They need the admin socket.
package struct MaintenanceClient: Sendable {
    private let node: NodeClient

    package init(_ node: NodeClient) { self.node = node }

    /// Tells the server that a backup has been stored, which resets the age that it reports.
    package func confirmBackup() async throws {
        _ = try await node.connection.perform(APICall(method: "POST", path: "/v1/backup/completed"))
    }

    package func tlsCertificates(after site: String?) async throws -> TLSCertificatesView {
        try await node.get(
            "/v1/tls-certificates" + (site.map { "?after=\(Path.escape($0))" } ?? ""))
    }

    /// Stores a renewal, which then replicates to the site.
    package func submit(_ renewal: TLSRenewalView, site: String) async throws {
        let body = Array(try MeshJSON.encode(renewal))
        let call = APICall("POST", "/v1/tls-renewals?site=\(Path.escape(site))", json: body)
        _ = try await node.connection.perform(call)
    }
}
