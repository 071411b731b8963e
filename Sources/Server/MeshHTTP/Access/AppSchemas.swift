// SPDX-License-Identifier: Apache-2.0

/// The schemas of tokens and of a site's list of servers.
enum AppSchemas {
    static let token: Schema = .namedObject(
        "Token",
        [
            "name": .text("The name of the token."),
            "allow": .texts("Permissions, such as `menu:r`, `orders:a` or `desk:w:till-4/`."),
            "expires_ms": .count("The expiry time, in milliseconds since 1970."),
            "made_at": .text("The server that created the token."),
            "secret": .text("The bearer token. It is returned only once."),
            "hash": .text("BLAKE2b-256 of a secret that the caller chose, in hexadecimal."),
        ], required: ["name", "allow"])

    static let tokenChange: Schema = .namedObject(
        "TokenChange",
        [
            "allow": .texts("The permissions that replace the present ones."),
            "expires_ms": .count("The new expiry in milliseconds since 1970, or 0 for never."),
            "suspend": .flag("Whether to end the token until it gets a new expiry."),
        ], required: [])

    static let servers: Schema = {
        let server: Schema = .object(
            [
                "server": .text("The server's name."),
                "state": ["type": "string", "enum": ["alive", "suspect", "away"]],
                "urls": .texts("The URLs of the server's API."),
                "here": .flag("Whether this is the responding server."),
            ], required: ["server", "state", "urls", "here"])
        return .namedObject(
            "Servers",
            [
                "v": .count("The version of the API."), "site": .text("The site."),
                "servers": .list(
                    server, "The responding server, followed by the reachable ones."),
                "filled": .flag("Whether the responding server has finished its first fill."),
            ], required: ["v", "site", "servers"])
    }()
}
