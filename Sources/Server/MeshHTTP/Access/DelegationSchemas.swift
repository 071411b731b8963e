// SPDX-License-Identifier: Apache-2.0

/// The schemas of `/v1/tokens/delegated`.
enum DelegationSchemas {
    static let request: Schema = .object(
        [
            "name": .text("Replaces `{name}` in the grants. Default: a random name."),
            "allow": .texts("Grants. Default: all that the caller can pass on."),
            "ttl": .text("The lifetime, up to `24h`. Default: `4h`."),
            "max_bytes": .count("The largest record, batch or file. Default: 16,384."),
            "rate": .count("The most requests per second at each server. Default: 50."),
            "previous": .text("An earlier token of the same parent, whose name the new one keeps."),
        ], required: [], isClosed: true)

    static let token: Schema = .named(
        "DelegatedToken",
        .object(required: [
            "name": .text("The token's name."),
            "secret": .text("The URL-safe secret, which no server stores."),
            "allow": .texts("Its grants."),
            "expires_ms": .count("The expiry time, in milliseconds since 1970."),
            "max_bytes": .count("The largest record, batch or file."),
            "rate": .count("The most requests per second at each server."),
        ]))
}
