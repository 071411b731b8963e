// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

extension NodeClient {
    /// Finds what an erasure would remove. Needs the admin socket of a central server.
    public func previewErasure(of selection: ErasureSelection) async throws -> ErasurePreview {
        try await send(APICall("POST", "/v1/erasure-previews", encoding: selection))
    }

    /// Submits a signed erasure.
    public func erase(_ document: [UInt8]) async throws -> ErasureView {
        try await submit(document, "POST", to: "/v1/erasures")
    }

    /// The known erasures.
    public func erasures() async throws -> ErasuresView { try await get("/v1/erasures") }

    /// One erasure, with the state of each server.
    public func erasure(_ id: String) async throws -> ErasureView {
        try await get("/v1/erasures/\(Path.escape(id))")
    }
}
