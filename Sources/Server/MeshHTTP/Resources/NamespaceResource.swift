// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshReplication
internal import NIOCore
internal import NIOHTTP1

/// Namespace policies and signed exports.
struct NamespaceResource: Sendable {
    let service: Namespaces

    func list(_ call: Call) throws -> Response {
        let seesAll = call.access.mayRead(NamespacePolicy.meshNamespace)
        return try .json(try service.list { seesAll || call.access.mayRead($0) })
    }

    func define(_ call: Call) async throws -> Response {
        let document = try call.request.body(upTo: PolicyDocument.byteCountMax)
        let (view, isNew) = try await service.define(call.name, document: document)
        return try .json(view, status: isNew ? .created : .ok)
    }

    func export(_ call: Call) throws -> Response {
        let export = try service.export(call.name)
        return Response(
            status: .ok, headers: [.contentType: "application/x-ndjson"],
            body: .stream { writer in
                try await export { try await writer.write(ByteBuffer(bytes: $0)) }
            })
    }
}

extension NamespaceResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/namespaces",
            summary: "List namespaces.",
            permission: .authenticated, placement: .local, disk: .diagnostics,
            responses: [.ok(FleetSchemas.namespaces)],
            handler: .inline { api, call in .read { try api.namespaces.list(call) } }),
        Route(
            .PUT, "/v1/namespaces/\(.namespace)",
            summary: "Submit the signed policy of a namespace.",
            permission: .writesMesh, placement: .local,
            body: .binary(),
            responses: [.documentKnown, .documentAccepted()],
            handler: .task { try await $0.namespaces.define($1) }),
        Route(
            .GET, "/v1/export/\(.namespace)",
            summary: "Export a namespace with its signatures and proofs.",
            permission: .adminSocket, placement: .siteOrPartial,
            responses: [
                .status(
                    200, "One JSON object per line.", content: ["application/x-ndjson": .anyText])
            ],
            handler: .inline { api, call in .read { try api.namespaces.export(call) } }),
    ]
}
