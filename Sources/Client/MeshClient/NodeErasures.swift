// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

extension NodeClient {
    /// Finds what an erasure would remove. Needs the admin socket of a central server.
    public func previewErasure(of selection: ErasureSelection) async throws -> ErasurePreview {
        try await post(
            "/v1/erasure-previews", Array(try MeshJSON.encode(selection)), as: "application/json")
    }

    /// Submits a signed erasure.
    public func erase(_ document: [UInt8]) async throws -> ErasureView {
        try await post("/v1/erasures", document, as: "application/octet-stream")
    }

    /// The known erasures.
    public func erasures() async throws -> ErasuresView { try await get("/v1/erasures") }

    /// One erasure, with the state of each server.
    public func erasure(_ id: String) async throws -> ErasureView {
        try await get("/v1/erasures/\(Path.escape(id))")
    }

    private func post<T: Decodable>(_ path: String, _ body: [UInt8], as type: String) async throws
        -> T
    {
        let call = APICall(
            method: "POST", path: path, headers: [("Content-Type", type)], body: body)
        return try Self.decode(try await connection.perform(call))
    }
}
