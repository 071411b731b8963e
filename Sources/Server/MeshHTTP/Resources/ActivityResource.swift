// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshHTTPServer
internal import NIOHTTP1

/// What this server has done recently, for the console.
struct ActivityResource: Sendable {
    let activity: ActivityService

    func history() throws -> Response { try .json(activity.history()) }

    func events(_ call: Call) throws -> Response { try .json(activity.events(as: call.access)) }
}

extension ActivityResource {
    static let routes: [Route] = [
        Route(
            .GET, "/v1/history",
            summary: "Get the last hour of lag, writes and disk space.",
            permission: .readsMeshNamespace, placement: .local, disk: .respondsDespiteFailure,
            responses: [.ok(ConsoleSchemas.history)],
            handler: .task { api, _ in try api.activity.history() }),
        Route(
            .GET, "/v1/events",
            summary: "List this server's recent events.",
            permission: .readsMeshNamespace, placement: .local, disk: .respondsDespiteFailure,
            responses: [.ok(ConsoleSchemas.events)],
            handler: .task { try $0.activity.events($1) }),
    ]
}
