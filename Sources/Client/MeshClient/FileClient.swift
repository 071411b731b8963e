// SPDX-License-Identifier: Apache-2.0

public import MeshAPI
internal import MeshBasics

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

extension NodeClient {
    /// The files at this server.
    public var files: FileClient { FileClient(node: self) }
}

/// Uploads and downloads files.
public struct FileClient: Sendable {
    let node: NodeClient

    /// Stores a file of up to 64 MiB.
    public func put(
        _ namespace: String, _ key: String, body: [UInt8], contentType: String,
        options: NodeClient.WriteOptions = NodeClient.WriteOptions()
    ) async throws -> WriteView {
        let path: String = APICall.target(namespace, key, site: options.site, under: "files")
        let call = APICall("PUT", path, type: contentType, body: body)
        return try await node.write(call, options: options)
    }

    /// Passes a file to `receive` piece by piece, and returns its media type.
    ///
    /// - Parameter upload: Selects one of several concurrent versions by its upload ID.
    /// - Throws: If the server refuses or the response is incomplete.
    @discardableResult
    public func get(
        _ namespace: String, _ key: String, site: String? = nil, upload: String? = nil,
        receive: ([UInt8]) throws -> Void
    ) async throws -> String {
        var path: String = APICall.target(namespace, key, site: site, under: "files")
        if let upload { path += "\(site == nil ? "?" : "&")upload=\(Path.escape(upload))" }
        return try await node.connection.download(APICall(path: path), receive: receive)
            .header("Content-Type") ?? ""
    }

    /// Uploads the regular file at `path` with constant memory. It is visible once it is complete.
    public func put(
        _ namespace: String, _ key: String, from path: String, contentType: String,
        options: NodeClient.WriteOptions = NodeClient.WriteOptions()
    ) async throws -> WriteView {
        let target: String = APICall.target(namespace, key, site: options.site, under: "files")
        var call = APICall("PUT", target, type: contentType)
        call.upload = try FileUpload(path: path)
        return try await node.write(call, options: options)
    }

    /// Passes a range of a file's bytes to `receive` piece by piece.
    ///
    /// - Throws: if the server refuses or the response is incomplete.
    public func get(
        _ namespace: String, _ key: String, site: String? = nil, range: ClosedRange<UInt64>,
        receive: ([UInt8]) throws -> Void
    ) async throws {
        var call = APICall(path: APICall.target(namespace, key, site: site, under: "files"))
        call.headers = [("Range", "bytes=\(range.lowerBound)-\(range.upperBound)")]
        _ = try await node.connection.download(call, expecting: 206, receive: receive)
    }

    /// Downloads a file and returns its media type. Only a complete file replaces `path`.
    @discardableResult
    public func get(
        _ namespace: String, _ key: String, site: String? = nil, to path: String
    ) async throws -> String {
        try await download(namespace, key, site: site, to: path).contentType
    }

    /// Like `get(_:_:site:to:)`, and returns all of the file's metadata.
    public func download(
        _ namespace: String, _ key: String, site: String? = nil, to path: String
    ) async throws -> RecordMetadata {
        let call = APICall(path: APICall.target(namespace, key, site: site, under: "files"))
        let partial = URL(fileURLWithPath: "\(path).\(UUID().uuidString).part")
        try Data().write(to: partial, options: .withoutOverwriting)
        // After a success there is nothing to remove, and after a failure its error matters more.
        defer { try? FileManager.default.removeItem(at: partial) }
        let file = try withCocoaErrors(writing: true) { try SystemFile(partial.path, for: .write) }
        let head: APIResponse = try await node.connection.download(call) { bytes in
            try withCocoaErrors(writing: true) { try file.write(bytes) }
        }
        // A network file system may report a failed write only now.
        try withCocoaErrors(writing: true) { try file.synchronize() }
        do { try SystemFile.move(partial.path, to: path) } catch { throw error.posixError }
        return try RecordMetadata(head)
    }

    /// Deletes a file.
    public func delete(
        _ namespace: String, _ key: String,
        options: NodeClient.WriteOptions = NodeClient.WriteOptions()
    ) async throws -> WriteView {
        let path: String = APICall.target(namespace, key, site: options.site, under: "files")
        return try await node.write(APICall(method: "DELETE", path: path), options: options)
    }
}
