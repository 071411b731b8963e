// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// Bundles are served only on the admin socket.
extension NodeClient {
    /// - Parameter site: the addressee; nil for the centre.
    package func exportBundle(
        for site: String?, groups: [String], isNewServer: Bool, receive: ([UInt8]) throws -> Void
    ) async throws {
        var path: String = "/v1/bundle?new_server=\(isNewServer)"
        if let site { path += "&to=\(Path.escape(site))" }
        if !groups.isEmpty { path += "&groups=\(Path.escape(groups.joined(separator: ",")))" }
        _ = try await connection.download(APICall(path: path), receive: receive)
    }

    /// - Parameter progress: receives the size of each piece that is sent.
    package func importBundle(at path: String, progress: @escaping @Sendable (Int) -> Void)
        async throws -> BundleImportView
    {
        var call = APICall(method: "POST", path: "/v1/bundle")
        call.upload = try FileUpload(path: path)
        call.upload?.didRead = progress
        return try MeshJSON.decode(
            BundleImportView.self, from: Data(await connection.perform(call).body))
    }
}
