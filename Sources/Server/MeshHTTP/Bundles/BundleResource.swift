// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// `/v1/bundle`: streams what another site lacks out of this server, or into it.
struct BundleResource: Sendable {
    let service: BundleService

    func get(_ call: Call) throws -> Response {
        let flag: String = call.request.parameter("new_server") ?? "false"
        guard let isNewServer = Bool(flag) else {
            throw Problem(.badQuery, "new_server must be true or false, not '\(flag)'")
        }
        let site: String? = call.request.parameter("to")
        let groups: [String] =
            call.request.parameter("groups")?.split(separator: ",").map(String.init) ?? []
        for case let name? in [site] + groups where !Name.isValid(name) {
            throw Problem(.badQuery, "'\(name)' is not a valid name of a site or a group")
        }
        let export = try service.export(to: site, groups: groups, isNewServer: isNewServer)
        return Response.stream(type: "application/octet-stream") { writer in
            try await export { try await writer.write(ByteBuffer(bytes: $0)) }
        }
    }

    func post(_ call: Call) async throws -> Response {
        let body: BodyReader = call.request.bodyReader
        return try .json(await service.load { try await body.read(upTo: 256 << 10) })
    }
}

extension BundleResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/bundle",
            summary: "Download what another site lacks, as an encrypted bundle.",
            permission: .adminSocket, placement: .local,
            parameters: [
                .query("to", "The site that it is for. Default: the centre.", schema: .anyText),
                .query(
                    "new_server", "Whether to include everything, under the mesh secret.",
                    schema: .trueOrFalse),
                .query(
                    "groups", "The groups in a new site's tickets, separated by commas.",
                    schema: .anyText),
            ],
            responses: [.status(200, "The bundle.", content: ["application/octet-stream": .bytes])],
            handler: .task { try $0.bundles.get($1) }),
        Route(
            .POST, "/v1/bundle",
            summary: "Verify and store a bundle from another site.",
            permission: .adminSocket, placement: .local,
            body: .binary(limit: BodyLimit(bytes: 1 << 44, isStreamed: true)),
            responses: [.ok(result)],
            handler: .task { try await $0.bundles.post($1) }),
    ]

    private static let result: Schema = .versioned(
        required: [
            "records": .count("The new records of applications."),
            "system_records": .count("The new records of built-in namespaces."),
            "releases": .count("The releases whose files the bundle has completed."),
            "problems": .texts("What the server has not stored or still waits for, and why."),
        ],
        optional: [
            "writer": .text("The server that wrote the bundle."),
            "root": .text(
                "A root document in hexadecimal, which the server needs first. Nothing was stored."),
        ])
}
