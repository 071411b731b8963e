// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshContent
internal import MeshCore
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOHTTP1

/// The routes under `/v1/content` that read, upload and remove signed releases, manifests and
/// chunks.
struct ReleaseResource {
    /// The longest request body: a release and its manifest, after a length prefix.
    static let bodyBytesMax =
        SignedRelease.byteCountMax + ContentSpecification.manifestBytesMax + 8

    let content: ContentService

    func latest(_ call: Call) async throws -> Response {
        guard let signed = try await content.latest(call.name) else {
            throw Problem.notFound("there is no channel '\(call.name)'")
        }
        return .binary(signed.encoded)
    }

    func release(_ call: Call) async throws -> Response {
        let number: ReleaseNumber = try Self.number(call.lastPathVariable)
        guard let signed = try await content.release(number, of: call.name) else {
            throw Problem.notFound("this server has no release \(number) of '\(call.name)'")
        }
        return .binary(signed.encoded)
    }

    func manifest(_ call: Call) async throws -> Response {
        guard let id = Self.digest(call.name), let bytes = try await content.manifest(id) else {
            throw Problem.notFound("this server has no manifest \(call.name)")
        }
        return .binary(bytes)
    }

    func chunks(_ call: Call) async throws -> Response {
        let (manifest, indexes) = try Self.chunkSelection(call)
        guard let bytes = try await content.chunks(manifest, indexes) else {
            throw Problem.notFound(
                "this server lacks some of these chunks, or they exceed \(ContentService.transferBytesMax) bytes"
            )
        }
        return .binary(bytes)
    }

    func begin(_ call: Call) async throws -> Response {
        var reader = WireReader(try call.request.body(upTo: Self.bodyBytesMax))
        let signed: [UInt8]
        let manifest: [UInt8]
        do throws(WireError) {
            signed = try reader.long("release", limit: SignedRelease.byteCountMax)
            manifest = try reader.take(reader.left)
        } catch {
            throw Problem(
                .badPublication, "the body must be a signed release and its manifest: \(error)")
        }
        let missing = try await content.beginPublication(
            signed, manifest: manifest, from: call.access.owner)
        return try .json(PublicationView(missing: missing.map { [$0.lowerBound, $0.upperBound] }))
    }

    func upload(_ call: Call) async throws {
        let (manifest, indexes) = try Self.chunkSelection(call)
        let bytes = try call.request.body(upTo: ContentService.transferBytesMax)
        try await content.insert(manifest, indexes, bytes: bytes, from: call.access.owner)
    }

    func commit(_ call: Call) async throws -> Response {
        let bytes = try call.request.body(upTo: SignedRelease.byteCountMax)
        let number = try await content.commitPublication(bytes, from: call.access.owner)
        return try .json(PublishedView(release: "\(number)"), status: .created)
    }

    func prune(_ call: Call) async throws -> Response {
        let isDryRun: Bool = try call.flag("dry_run", default: false, code: .badQuery)
        let removed = try await content.prune(call.name, isDryRun: isDryRun).map {
            PruneView.Removal(release: "\($0.release.number)", freedBytes: $0.freedBytes)
        }
        return try .json(PruneView(channel: call.name, dryRun: isDryRun, removed: removed))
    }

    static func number(_ text: String) throws -> ReleaseNumber {
        guard let number = ReleaseNumber(text) else {
            throw Problem(.badRelease, "'\(text)' is not a release number such as 1.2")
        }
        return number
    }

    private static func digest(_ text: String) -> Digest? {
        Hex.decode(text).flatMap { Digest($0) }
    }

    /// The manifest in the path, and the ranges of chunk indexes in the query.
    private static func chunkSelection(_ call: Call) throws -> (Digest, [Range<Int>]) {
        guard let manifest = digest(call.name) else {
            throw Problem(.badManifest, "'\(call.name)' is not a manifest hash of 64 hex digits")
        }
        let list: String = call.request.parameter("places") ?? ""
        let ranges = try list.split(separator: ".").map { part -> Range<Int> in
            let ends = part.split(separator: "-").compactMap { Int($0) }
            guard ends.count == 2, ends[0] >= 0, ends[0] < ends[1],
                ends[1] <= ContentSpecification.chunksMax
            else { throw Problem(.badPlaces, "'\(part)' is not a range of chunks such as 0-16") }
            return ends[0]..<ends[1]
        }
        return (manifest, ranges)
    }
}

extension ReleaseResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/content/manifests/\(manifestHash)",
            summary: "Get a manifest.",
            permission: .readsContent, placement: .local,
            responses: [.binary],
            handler: .task { try await $0.releases.manifest($1) }),
        Route(
            .GET, "/v1/content/latest/\(.channel)",
            summary: "Get the latest release of a channel.",
            permission: .readsContent, placement: .selectedShard,
            responses: [.binary],
            handler: .task { try await $0.releases.latest($1) }),
        Route(
            .GET, "/v1/content/releases/\(.channel)/\(releaseNumber)",
            summary: "Get a release.",
            permission: .readsContent, placement: .selectedShard,
            responses: [.binary],
            handler: .task { try await $0.releases.release($1) }),
        Route(
            .GET, "/v1/content/chunks/\(manifestHash)",
            summary: "Download chunks.",
            permission: .readsContent, placement: .local,
            parameters: [chunkRanges],
            responses: [.binary],
            handler: .task { try await $0.releases.chunks($1) }),
        Route(
            .POST, "/v1/content/begin",
            summary: "Start publishing a release.",
            permission: .writesContent, placement: .local,
            body: .binary(limit: .publication),
            responses: [.json(200, "The chunks that the server lacks.")],
            handler: .task { try await $0.releases.begin($1) }),
        Route(
            .POST, "/v1/content/chunks/\(manifestHash)",
            summary: "Upload chunks.",
            permission: .writesContent, placement: .local,
            parameters: [chunkRanges],
            body: .binary(limit: .publication),
            responses: [.done],
            handler: .action { try await $0.releases.upload($1) }),
        Route(
            .POST, "/v1/content/commit",
            summary: "Publish an uploaded release.",
            permission: .writesContent, placement: .local,
            body: .binary(limit: .publication),
            responses: [.json(201, "The release is published.")],
            handler: .task { try await $0.releases.commit($1) }),
        Route(
            .POST, "/v1/content/prune/\(.channel)",
            summary: "Remove a channel's old releases from disk.",
            permission: .operatorGrant(.write), placement: .selectedShard,
            parameters: [
                .query(
                    "dry_run", "Whether only to report what would be done.", schema: .trueOrFalse)
            ],
            responses: [.ok()],
            handler: .task { try await $0.releases.prune($1) }),
    ]

    private static let manifestHash = PathVariable(
        name: "manifest", description: "The hash that identifies the manifest.",
        schema: .string(matching: "[0-9a-f]{64}"))
    static let releaseNumber = PathVariable(
        name: "release", description: "`EPOCH.VERSION`.",
        schema: .string(matching: "[0-9]{1,9}\\.[0-9]{1,9}"))
    private static let chunkRanges: Parameter = .query(
        "places", "Ranges of chunk indexes, as `FROM-TO`, separated by dots.",
        schema: .string(matching: "([0-9]{1,6}-[0-9]{1,6}(\\.[0-9]{1,6}-[0-9]{1,6})*)?"))
}

extension Route.Permission {
    static let readsContent: Self = .reads(ContentSpecification.namespace)
    static let writesContent: Self = .writes(ContentSpecification.namespace)
}
