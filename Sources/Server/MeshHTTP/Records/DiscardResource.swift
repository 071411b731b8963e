// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// Exports the records that were discarded because their author was revoked, or had signed two
/// different commits for one sequence number (a fork).
enum DiscardResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/discarded/\(.namespace)/\(rest: .server)",
            summary: "Export the records that a server has discarded.",
            permission: .adminSocket, placement: .serverOrCentral,
            parameters: [.query("incident", "The ID of the incident.", schema: .anyText)],
            responses: [
                .status(
                    200, "One record or warning per line.",
                    content: ["application/x-ndjson": .anyText])
            ],
            handler: .task { api, call in
                let export: RemoteInquiries.ExportBody = try await api.inquiries.remote
                    .exportDiscarded(
                        call.request.parameter("incident") ?? "", namespace: call.name,
                        from: try call.subject())
                return Response.stream(type: "application/x-ndjson") { writer in
                    try await export { try await writer.write(ByteBuffer(bytes: $0)) }
                }
            })
    ]
}
