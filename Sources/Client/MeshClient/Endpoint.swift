// SPDX-License-Identifier: Apache-2.0

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// The address and credentials of a node's API.
public enum Endpoint: Hashable, Sendable {
    /// The admin socket of the local node.
    case socket(String)
    /// The HTTP port of a node, with a token if one is needed.
    case http(host: String, port: Int, token: String?)
    /// The same over TLS. `authority` is a PEM file of trusted CAs; nil uses the system's.
    case https(host: String, port: Int, token: String?, authority: String?)

    /// Parses `http://HOST:PORT` or `https://HOST:PORT`; nil for anything else.
    public init?(url: String, token: String?, authority: String? = nil) {
        guard let parts = URLComponents(string: url), let host = parts.host, !host.isEmpty else {
            return nil
        }
        // URLs put an IPv6 address in brackets, which the resolver does not accept.
        let bare = host.hasPrefix("[") ? String(host.dropFirst().dropLast()) : host
        let port = parts.port ?? 7373
        switch parts.scheme {
        case "http": self = .http(host: bare, port: port, token: token)
        case "https": self = .https(host: bare, port: port, token: token, authority: authority)
        default: return nil
        }
    }

    var token: String? {
        switch self {
        case .socket: nil
        case .http(_, _, let token), .https(_, _, let token, _): token
        }
    }

    /// The value of the `Host` header.
    var authority: String {
        switch self {
        case .socket: "localhost"
        case .http(let host, let port, _), .https(let host, let port, _, _):
            (host.contains(":") ? "[\(host)]" : host) + ":\(port)"
        }
    }
}
