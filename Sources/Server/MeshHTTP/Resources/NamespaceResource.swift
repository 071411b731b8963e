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
