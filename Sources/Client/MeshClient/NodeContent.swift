// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

/// Publishing and inspecting content. A channel is a named series of signed releases of files.
extension NodeClient {
    /// Every channel that the node knows of.
    public func content() async throws -> ContentView { try await get("/v1/content") }

    /// The signed document of a channel's latest release; nil if there is none.
    public func latestRelease(_ channel: String) async throws -> [UInt8]? {
        try await document("/v1/content/latest/\(Path.escape(channel))")
    }

    /// The signed document of a release; nil if the node does not have it.
    public func release(_ number: String, of channel: String) async throws -> [UInt8]? {
        try await document("/v1/content/releases/\(Path.escape(channel))/\(Path.escape(number))")
    }

    /// An encoded manifest; nil if the node does not have it.
    public func manifest(_ name: String) async throws -> [UInt8]? {
        try await document("/v1/content/manifests/\(name)")
    }

    /// Begins a publication.
    ///
    /// - Parameter body: the length-prefixed signed release, then the manifest.
    public func beginPublication(_ body: [UInt8]) async throws -> PublicationView {
        try await submit(body, "POST", to: "/v1/content/begin")
    }

    /// Uploads the concatenated chunks at these indexes of the manifest.
    public func sendChunks(_ manifest: String, _ indexes: [Range<Int>], bytes: [UInt8])
        async throws
    {
        let list = indexes.map { "\($0.lowerBound)-\($0.upperBound)" }.joined(separator: ".")
        let path = "/v1/content/chunks/\(manifest)?places=\(list)"
        var call = APICall("POST", path, type: "application/octet-stream", body: bytes)
        call.isRepeatable = true
        _ = try await connection.perform(call)
    }

    /// Downloads the concatenated chunks at these indexes of the manifest.
    public func chunks(_ manifest: String, _ indexes: Range<Int>) async throws -> [UInt8] {
        let path =
            "/v1/content/chunks/\(manifest)?places=\(indexes.lowerBound)-\(indexes.upperBound)"
        return try await body(at: path)
    }

    /// Completes a publication, which starts the release's distribution.
    public func commitPublication(_ signed: [UInt8]) async throws -> PublishedView {
        try await submit(signed, "POST", to: "/v1/content/commit")
    }

    /// Restores the previous release with a rollback signed in advance. Needs the admin socket.
    public func rollBack(_ channel: String) async throws -> PublishedView {
        try await submit([], "POST", to: "/v1/content/rollback/\(Path.escape(channel))")
    }

    /// Checks the files that the node serves in a channel for corruption. Needs the admin socket.
    public func verifyContent(_ channel: String) async throws -> VerifyView {
        try await submit([], "POST", to: "/v1/content/verify/\(Path.escape(channel))")
    }

    /// Removes a channel's old releases from disk. Needs the admin socket or `_operator:w`.
    ///
    /// - Parameter dryRun: whether only to list them.
    public func pruneContent(_ channel: String, dryRun: Bool = false) async throws -> PruneView {
        let path: String = "/v1/content/prune/\(Path.escape(channel))?dry_run=\(dryRun)"
        return try await submit([], "POST", to: path)
    }

    private func document(_ path: String) async throws -> [UInt8]? {
        do {
            return try await body(at: path)
        } catch let problem as Problem where problem.status == 404 {
            return nil
        }
    }
}
