// SPDX-License-Identifier: Apache-2.0

internal import Foundation
public import MeshAPI

extension NodeClient {
    /// Uploads the regular file at `path` with constant memory. It is visible once it is complete.
    public func putFile(
        _ namespace: String, _ key: String, from path: String, contentType: String,
        options: WriteOptions = WriteOptions()
    ) async throws -> WriteView {
        var call: Call = Call(
            method: "PUT", path: Self.path(namespace, key, site: options.site, under: "files"),
            headers: [("Content-Type", contentType)])
        call.upload = try FileUpload(path: path)
        return try await write(call, options: options)
    }

    /// Passes a range of a file's bytes to `receive` piece by piece.
    ///
    /// - Throws: if the server refuses or the response is incomplete.
    public func getFile(
        _ namespace: String, _ key: String, site: String? = nil, range: ClosedRange<UInt64>,
        receive: ([UInt8]) throws -> Void
    ) async throws {
        var call: Call = Call(path: Self.path(namespace, key, site: site, under: "files"))
        call.headers = [("Range", "bytes=\(range.lowerBound)-\(range.upperBound)")]
        _ = try await connection.download(call, expecting: 206, receive: receive)
    }

    /// Downloads a file and returns its media type. Only a complete file replaces `path`.
    @discardableResult
    public func getFile(
        _ namespace: String, _ key: String, site: String? = nil, to path: String
    ) async throws -> String {
        let partial: URL = URL(fileURLWithPath: "\(path).\(UUID().uuidString).part")
        try Data().write(to: partial, options: .withoutOverwriting)
        defer { unlink(partial.path) }
        let handle: FileHandle = try FileHandle(forWritingTo: partial)
        let type: String = try await getFile(namespace, key, site: site) {
            try handle.write(contentsOf: $0)
        }
        try handle.close()
        guard rename(partial.path, path) == 0 else {
            throw POSIXError(POSIXErrorCode(rawValue: errno) ?? .EIO)
        }
        return type
    }
}
