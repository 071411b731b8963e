// SPDX-License-Identifier: Apache-2.0

/// An application's access token.
public struct TokenView: Codable, Sendable {
    /// Its name.
    public var name: String
    /// What it allows: `NAMESPACE:r`, `:a` or `:w`, and `NAMESPACE:w:PREFIX`; `*` for every
    /// namespace.
    public var allow: [String]
    /// The expiry time in milliseconds since 1970; nil if it never expires.
    public var expiresMs: UInt64?
    /// The server that created it, as `SITE/SERVER`.
    public var madeAt: String?
    /// The secret. Only the response that creates the token contains it.
    public var secret: String?
    /// BLAKE2b-256 of the secret, in hexadecimal. A creator that has chosen the secret passes this.
    public var hash: String?
    /// Its site. Only a list contains it.
    public var site: String?
    /// When it was created or got its present expiry, in milliseconds since 1970.
    public var issuedMs: UInt64?

    /// Creates a view.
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

/// A change to a token. A member that is nil stays as it is.
package struct TokenChange: Codable, Equatable, Sendable {
    package var allow: [String]?
    /// 0 removes the expiry.
    package var expiresMs: UInt64?
    /// Ends the token until it gets a new expiry.
    package var suspend: Bool?

    package init(allow: [String]? = nil, expiresMs: UInt64? = nil, suspend: Bool? = nil) {
        self.suspend = suspend
        self.allow = allow
        self.expiresMs = expiresMs
    }
}

/// The tokens of a site.
public struct TokensView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// Sorted by name.
    public var tokens: [TokenView]
    /// In a list of all sites, the site after which the next page starts; nil on the last page.
    public var next: String?

    /// Creates a list.
    public init(tokens: [TokenView]) { self.tokens = tokens }
}

/// A server of the site, with the URLs that applications use.
public struct ServerView: Codable, Sendable {
    /// Its name.
    public var server: String
    /// `alive`, `suspect` or `away` (unreachable), as the responding server sees it.
    public var state: String
    /// Its API's URLs; empty if it serves only clients on its own host.
    public var urls: [String]
    /// Whether it is the responding server.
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
    /// The API version.
    public var v = meshAPIVersion
    /// The site.
    public var site: String
    /// The responding server comes first, then the reachable ones.
    public var servers: [ServerView]
    /// Whether the responding server has finished its first fill.
    public var filled: Bool?

    /// Creates a list.
    public init(site: String, servers: [ServerView]) {
        self.site = site
        self.servers = servers
    }
}
