// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer
internal import NIOHTTP1

/// `/v1/turn`: lets an installer stop one server of a site at a time.
enum TurnResource {
    static let routes: [Route] = [
        Route(
            .POST, "/v1/turn",
            summary: "Ask for this server's turn to be stopped. Repeat until it is granted.",
            permission: .adminSocket, placement: .local, traits: [.unaudited],
            responses: [.ok()],
            handler: .task { api, _ in try .json(await api.turns.requestUpgrade()) }),
        Route(
            .DELETE, "/v1/turn",
            summary: "End this server's turn, or withdraw the request for it.",
            permission: .adminSocket, placement: .local, traits: [.unaudited],
            responses: [.ok()],
            handler: .task { api, _ in
                api.turns.endUpgrade()
                return try .json(TurnView(granted: false, reason: nil))
            }),
    ]
}
