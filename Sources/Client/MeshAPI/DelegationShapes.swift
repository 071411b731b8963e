// SPDX-License-Identifier: Apache-2.0

/// The body of `POST /v1/tokens/delegated`. The server has a default for each member.
public struct DelegationRequest: Codable, Sendable, Equatable {
    /// The name replaces `{name}` in the prefixes of the grants. By default it is random.
    public var name: String?
    /// By default, the token gets every grant that its parent can pass on.
    public var allow: [String]?
    /// The lifetime, such as `2h`.
    public var ttl: String?
    /// The largest request body, which also limits a batch or a file.
    public var maxBytes: Int?
    /// The most requests per second at each server.
    public var rate: Int?
    /// The secret of an earlier token of the same parent, whose name the new token keeps. It may
    /// have expired up to seven days ago.
    public var previous: String?

    /// Creates a request.
    public init(
        name: String? = nil, allow: [String]? = nil, ttl: String? = nil, maxBytes: Int? = nil,
        rate: Int? = nil
    ) {
        self.name = name
        self.allow = allow
        self.ttl = ttl
        self.maxBytes = maxBytes
        self.rate = rate
    }
}

/// A short-lived token that works at every server of one site, and ends with its parent.
public struct DelegatedToken: Codable, Sendable, Equatable {
    /// The name that replaced `{name}` in the grants.
    public var name: String
    /// The secret is URL-safe. No server stores it.
    public var secret: String
    /// The grants, such as `orders:a:guests/ann/`.
    public var allow: [String]
    /// In milliseconds since 1970.
    public var expiresMs: UInt64
    /// The largest record, batch or file.
    public var maxBytes: Int
    /// The most requests per second at each server.
    public var rate: Int
    /// The client fills this from the header `Mesh-Warning`.
    public var warnings: [QueryWarning]?

    /// Creates a token from its members.
    public init(
        name: String, secret: String, allow: [String], expiresMs: UInt64, maxBytes: Int, rate: Int
    ) {
        self.name = name
        self.secret = secret
        self.allow = allow
        self.expiresMs = expiresMs
        self.maxBytes = maxBytes
        self.rate = rate
    }
}
