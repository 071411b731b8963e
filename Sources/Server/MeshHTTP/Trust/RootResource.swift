// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// Reads and rotates the root document, which lists the mesh's trusted keys, and rotates the mesh
/// secret, which is the pre-shared key of peer links.
struct RootResource: Sendable {
    let root: TrustRoot

    func get(_ call: Call) throws -> Response {
        try .json(root.current(isMinimal: call.prefersMinimal), headers: headers(for: call))
    }

    func put(_ call: Call) throws -> Response {
        let (view, isCurrent) = try root.adopt(
            try call.request.body(upTo: RootDocument.bundleBytesMax),
            isMinimal: call.prefersMinimal)
        return try .json(view, status: isCurrent ? .ok : .accepted, headers: headers(for: call))
    }

    private func headers(for call: Call) -> Fields {
        call.prefersMinimal ? [.preferenceApplied: "return=minimal"] : [:]
    }

    func putSecret(_ call: Call) throws -> Response {
        let view = try root.adopt(secret: try call.request.body(upTo: SecretDocument.byteCount))
        return try .json(view, status: view.isNew ? .accepted : .ok)
    }
}

extension RootResource {
    private static let prefer: Parameter = .header(
        "Prefer", "With `return=minimal`, the response has no retained signatures.",
        schema: .anyText)

    static let routes: [Route] = [
        Route(
            .GET, "/v1/root",
            summary: "Get the root document.",
            permission: .readsMeshNamespace, placement: .replicated,
            parameters: [prefer],
            responses: [.ok()],
            handler: .task { try $0.root.get($1) }),
        Route(
            .PUT, "/v1/root",
            summary: "Submit the next version of the root document.",
            permission: .writesMeshNamespace, placement: .replicated,
            parameters: [prefer],
            body: .binary(limit: .root),
            responses: [.documentKnown, .documentAccepted(202)],
            handler: .task { try $0.root.put($1) }),
        Route(
            .PUT, "/v1/secret",
            summary: "Submit a new mesh secret.",
            permission: .adminSocket, placement: .replicated,
            body: .binary(),
            responses: [.documentKnown, .documentAccepted(202)],
            handler: .task { try $0.root.putSecret($1) }),
    ]
}
