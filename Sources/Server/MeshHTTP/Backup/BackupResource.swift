// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOCore
internal import NIOHTTP1

/// `/v1/backup`: streams a backup of this server, and records that the caller has stored it.
struct BackupResource: Sendable {
    let service: BackupService

    func get(_ call: Call) async throws -> Response {
        let content = call.request.parameter("content") ?? "false"
        guard let includesContent = Bool(content) else {
            throw Problem(.badQuery, "content must be true or false, not '\(content)'")
        }
        let backup = try await service.begin(includingContent: includesContent)
        return Response.stream(type: "application/x-tar") { writer in
            try await backup.send { try await writer.write(ByteBuffer(bytes: $0)) }
        }
    }
}

extension BackupResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/backup",
            summary: "Download a backup of this server, including its keys.",
            permission: .adminSocket, placement: .local,
            parameters: [
                .query("content", "Whether to include published content.", schema: .trueOrFalse)
            ],
            responses: [.status(200, "A tar archive.", content: ["application/x-tar": .bytes])],
            handler: .task { try await $0.backups.get($1) }),
        Route(
            .POST, "/v1/backup/completed",
            summary: "Record that a backup of this server has been stored.",
            permission: .adminSocket, placement: .local,
            responses: [.done],
            handler: .action { api, _ in try api.backups.service.confirm() }),
    ]
}
