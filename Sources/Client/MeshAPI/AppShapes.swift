// SPDX-License-Identifier: Apache-2.0

/// An app's token, without its secret.
public struct TokenView: Codable, Sendable {
    /// Its name.
    public var name: String
    /// What it allows: `NAMESPACE:r`, `:a` or `:w`, and `NAMESPACE:w:PREFIX`; `*` for every
    /// namespace.
    public var allow: [String]
    /// Milliseconds since 1970 from which on it counts no more; nil for never.
    public var expiresMs: UInt64?
    /// The server where it was made, `SITE/SERVER`.
    public var madeAt: String?
    /// The secret, once, when it is made.
    public var secret: String?

    /// Names a token.
    public init(
        name: String, allow: [String], expiresMs: UInt64? = nil, madeAt: String? = nil,
        secret: String? = nil
    ) {
        self.name = name
        self.allow = allow
        self.expiresMs = expiresMs
        self.madeAt = madeAt
        self.secret = secret
    }
}

/// The tokens of a site.
public struct TokensView: Codable, Sendable {
    /// `meshAPIVersion`.
    public var v = meshAPIVersion
    /// By name.
    public var tokens: [TokenView]

    /// Fills in the list.
    public init(tokens: [TokenView]) { self.tokens = tokens }
}

/// A server of the site, as apps reach it.
public struct ServerView: Codable, Sendable {
    /// Its name.
    public var server: String
    /// `alive`, `suspect` or `away`, as the server that answers sees it.
    public var state: String
    /// Where apps reach it; empty where it serves those of its own host alone.
    public var urls: [String]
    /// Whether it is the one that answers.
    public var here: Bool

    /// Describes a server.
    public init(server: String, state: String, urls: [String], here: Bool) {
        self.server = server
        self.state = state
        self.urls = urls
        self.here = here
    }
}

/// The servers of a site.
public struct ServersView: Codable, Sendable {
    /// `meshAPIVersion`.
    public var v = meshAPIVersion
    /// The site.
    public var site: String
    /// The one that answers first, then those that are there.
    public var servers: [ServerView]

    /// Fills in the list.
    public init(site: String, servers: [ServerView]) {
        self.site = site
        self.servers = servers
    }
}
