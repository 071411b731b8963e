// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshHTTPServer
internal import NIOHTTP1

/// What this server has done recently, for the console.
enum ActivityResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/history",
            summary: "Get the last hour of lag, writes and disk space.",
            permission: .readsMeshNamespace, placement: .local, disk: .respondsDespiteFailure,
            responses: [.ok(ConsoleSchemas.history)],
            handler: .task { api, _ in try .json(api.activity.history()) }),
        Route(
            .GET, "/v1/events",
            summary: "List this server's recent events.",
            permission: .readsMeshNamespace, placement: .local, disk: .respondsDespiteFailure,
            responses: [.ok(ConsoleSchemas.events)],
            handler: .task { try .json($0.activity.events(as: $1.access)) }),
    ]
}
