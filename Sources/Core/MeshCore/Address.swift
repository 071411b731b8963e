// SPDX-License-Identifier: Apache-2.0

/// The host and port of a server.
///
/// Examples are `till-1.example:7374`, `10.0.0.5:7374` and `[fe80::1%eth0]:7374`. The text comes
/// from peers or users, so it is parsed and validated once, on input.
public struct Address: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// The maximum length of `description`, in bytes.
    public static let byteCountMax = 255
    /// A host name or an IP address. An IPv6 address is in brackets.
    public let host: String
    /// The port, from 1 to 65535.
    public let port: UInt16

    /// Creates an address; nil unless `host` is printable ASCII with colons only inside brackets.
    public init?(host: String, port: UInt16) {
        let inner = Self.withoutBrackets(host)
        // The colon and the port take up to six bytes.
        guard port > 0, !inner.isEmpty, host.utf8.count <= Self.byteCountMax - 6,
            host.utf8.allSatisfy({ (0x21...0x7e).contains($0) }),
            inner.utf8.count < host.utf8.count || !host.contains(":"),
            !inner.contains("["), !inner.contains("]")
        else { return nil }
        self.host = host
        self.port = port
    }

    /// Parses `host:port`; nil if it is malformed.
    public init?(_ text: String) {
        guard let colon = text.lastIndex(of: ":") else { return nil }
        let digits = text[text.index(after: colon)...]
        guard digits.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let port = UInt16(digits)
        else { return nil }
        self.init(host: String(text[..<colon]), port: port)
    }

    private static func withoutBrackets(_ host: String) -> Substring {
        host.hasPrefix("[") && host.hasSuffix("]") ? host.dropFirst().dropLast() : host[...]
    }

    /// The host without brackets, as resolvers take it.
    public var bareHost: String { String(Self.withoutBrackets(host)) }

    /// Whether the host is an IPv6 address with an interface, valid on one network segment only.
    public var isLinkLocal: Bool { host.contains("%") }

    /// `host:port`.
    public var description: String { "\(host):\(port)" }

    /// Orders by `description`.
    public static func < (lhs: Address, rhs: Address) -> Bool {
        lhs.description < rhs.description
    }
}
