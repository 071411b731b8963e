// SPDX-License-Identifier: Apache-2.0

/// The schemas of `/v1/pairings` and `/v1/pair`, which sign a phone in to the console.
enum PairingSchemas {
    static let request: Schema = .object(
        [
            "name": .text("The start of the session's name. Default: `phone`."),
            "allow": .texts("Read grants. Default: all that the caller may read."),
            "days": .count("The lifetime of a persistent session, 1 to 365. Default: 30."),
            "link_seconds": .count("The lifetime of the link, 1 to 900. Default: 300."),
            "url": .text("Where the phone reaches this server, as `https://HOST:PORT`."),
        ], required: [], isClosed: true)

    static let redemption: Schema = .object(
        ["code": .text("What follows `#pair=` in the link.")], required: ["code"], isClosed: true)

    private static let session: Schema = .named(
        "Session",
        .object(
            required: [
                "name": .text("The name of the session's token."),
                "allow": .texts("Its grants."),
                "expires_ms": .count("The expiry time, in milliseconds since 1970."),
                "persistent": .flag(
                    "Whether a browser may store it. Pages must have their own origin."),
            ],
            optional: ["paired_by": .text("The token that paired it, and with which it ends.")]))

    static let sessions: Schema = .named(
        "Sessions", .versioned(required: ["sessions": .list(session, "Ordered by name.")]))

    static let pairing: Schema = {
        let link: Schema = .object(required: [
            "url": .text("The link."),
            "qr": .texts("The rows of its QR code, with the quiet zone. `1` is dark."),
        ])
        return .named(
            "Pairing",
            .versioned(required: [
                "session": session,
                "links": .list(link, "The same code at up to 8 addresses, likeliest first."),
                "link_seconds": .count("The time until the link expires."),
            ]))
    }()
}
