// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

extension NodeClient {
    /// Stores a file of up to 64 MiB. Delete it like any record.
    public func putFile(
        _ namespace: String, _ key: String, body: [UInt8], contentType: String,
        options: WriteOptions = WriteOptions()
    ) async throws -> WriteView {
        try await write(
            "PUT", Self.path(namespace, key, site: options.site, under: "files"), body: body,
            type: contentType, options: options)
    }

    /// Passes a file to `receive` piece by piece, and returns its media type.
    ///
    /// - Parameter upload: Selects a concurrent version by the `upload` of its head.
    /// - Throws: If the server refuses or the response is incomplete.
    @discardableResult
    public func getFile(
        _ namespace: String, _ key: String, site: String? = nil, upload: String? = nil,
        receive: ([UInt8]) throws -> Void
    ) async throws -> String {
        var path: String = Self.path(namespace, key, site: site, under: "files")
        if let upload { path += "\(site == nil ? "?" : "&")upload=\(Self.escape(upload))" }
        return try await connection.download(Call(path: path), receive: receive)
            .header("Content-Type") ?? ""
    }
}
