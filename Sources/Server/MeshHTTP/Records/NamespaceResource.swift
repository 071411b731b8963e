// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOCore
internal import NIOHTTP1

/// The API routes that list, define and export namespaces. A namespace is defined by a signed
/// policy, and its records are divided into scopes, such as one for each site.
struct NamespaceResource: Sendable {
    let service: Namespaces
    let notices: SiteNotices

    func list(_ call: Call) throws -> Response {
        try .json(try service.list(as: call.access))
    }

    func define(_ call: Call) async throws -> Response {
        let document = try call.request.body(upTo: PolicyDocument.byteCountMax)
        let (view, isNew) = try await service.define(call.name, document: document)
        return try .json(view, status: isNew ? .created : .ok)
    }

    func scopes(_ call: Call) async throws -> Response {
        let prefix: [UInt8] = Array((call.request.parameter("prefix") ?? "").utf8)
        let response: Response = try .json(
            try service.scopes(of: call.name, prefix: prefix, as: call.access))
        return try await notices.annotated(
            response, SiteSelection(namespaces: [call.name], sites: .fleet), as: call.access)
    }

    /// Streams a namespace as NDJSON. The export may omit the sites of other shards, or lack recent
    /// writes of offline sites. A saved file has no HTTP headers, so its first line says so too.
    func export(_ call: Call) async throws -> Response {
        let stale: StaleSites = try await notices.staleSites(
            in: SiteSelection(namespaces: [call.name], sites: .fleet), as: call.access)
        var warnings: [String: String] = [:]
        warnings["partial"] = call.omittedSites?.ranges
        if stale.total > 0 { warnings["warning"] = stale.message }
        let export = try service.export(call.name, notes: warnings)
        var response = Response.stream(type: "application/x-ndjson") { writer in
            try await export { try await writer.write(ByteBuffer(bytes: $0)) }
        }
        try response.markStale(stale)
        return response
    }
}

extension NamespaceResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/namespaces",
            summary: "List namespaces.",
            permission: .authenticated, placement: .replicated, disk: .respondsDespiteFailure,
            responses: [.ok(FleetSchemas.namespaces)],
            handler: .inline { api, call in .read { try api.namespaces.list(call) } }),
        Route(
            .PUT, "/v1/namespaces/\(.namespace)",
            summary: "Submit the signed policy of a namespace.",
            permission: .writesMeshNamespace, placement: .replicated,
            body: .binary(),
            responses: [.documentKnown, .documentAccepted()],
            handler: .task { try await $0.namespaces.define($1) }),
        Route(
            .GET, "/v1/scopes/\(.namespace)",
            summary: "List the scopes in which a namespace has records, in all shards.",
            permission: .authenticated, placement: .allShards { try await $0.scopes() },
            parameters: [
                .query(
                    "prefix", "Count only keys with this prefix, up to 1000 in each scope.",
                    schema: .anyText)
            ],
            responses: [.ok(ShardSchemas.scopes)],
            handler: .task { try await $0.namespaces.scopes($1) }),
        Route(
            .GET, "/v1/export/\(.namespace)",
            summary: "Export a namespace with its signatures and proofs.",
            permission: .adminSocket,
            responses: [
                .status(
                    200, "One JSON object per line.", content: ["application/x-ndjson": .anyText])
            ],
            handler: .task { try await $0.namespaces.export($1) }),
    ]
}
