// SPDX-License-Identifier: Apache-2.0

/// Validates the short ASCII names of sites, nodes, groups and namespaces.
public enum Name {
    /// The maximum length of a name, in bytes.
    public static let byteCountMax = 63

    /// Whether `text` is a valid site, node or group name: a letter or digit, followed by letters,
    /// digits, `.`, `_` and `-`.
    public static func isValid(_ text: some StringProtocol) -> Bool {
        let bytes: String.UTF8View = String(text).utf8
        guard let first = bytes.first, bytes.count <= byteCountMax, isAlphanumeric(first) else {
            return false
        }
        return bytes.allSatisfy { isAlphanumeric($0) || "._-".utf8.contains($0) }
    }

    /// Whether `text` is a valid namespace: lower-case letters, digits, `_` and `-`, with no
    /// leading `-`. A leading `_` marks a built-in namespace.
    public static func isValidNamespace(_ text: some StringProtocol) -> Bool {
        let bytes: String.UTF8View = String(text).utf8
        guard let first = bytes.first, bytes.count <= byteCountMax, first != UInt8(ascii: "-")
        else {
            return false
        }
        return bytes.allSatisfy {
            isAlphanumeric($0) && !(UInt8(ascii: "A")...UInt8(ascii: "Z")).contains($0)
                || "_-".utf8.contains($0)
        }
    }

    private static func isAlphanumeric(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
            UInt8(ascii: "0")...UInt8(ascii: "9"):
            true
        default: false
        }
    }
}

/// The set of nodes that replicate a scope.
public enum Audience: Hashable, Comparable, Sendable {
    /// Every node of the mesh.
    case all
    /// The nodes of one site, and any others with a grant to read it.
    case site(String)
    /// The nodes of the sites in one group.
    case group(String)

    /// Parses `@all`, `@site/NAME` or `@group/NAME`.
    public init?(_ text: some StringProtocol) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        switch (parts.first, parts.count) {
        case ("@all", 1): self = .all
        case ("@site", 2) where Name.isValid(parts[1]): self = .site(String(parts[1]))
        case ("@group", 2) where Name.isValid(parts[1]): self = .group(String(parts[1]))
        default: return nil
        }
    }
}

extension Audience: CustomStringConvertible {
    /// `@all`, `@site/NAME` or `@group/NAME`.
    public var description: String {
        switch self {
        case .all: "@all"
        case .site(let name): "@site/\(name)"
        case .group(let name): "@group/\(name)"
        }
    }
}

/// The part of a namespace that one audience holds. It is the unit of replication.
public struct Scope: Hashable, Comparable, Sendable {
    /// The namespace's name.
    public let namespace: String
    /// The nodes that replicate the scope.
    public let audience: Audience

    /// Creates a scope. The caller has validated the namespace.
    public init(namespace: String, audience: Audience) {
        self.namespace = namespace
        self.audience = audience
    }

    /// Parses `orders@site/s12`; nil if either part is malformed.
    public init?(_ text: some StringProtocol) {
        // A concrete type lets the compiler specialize the rest.
        let text = String(text)
        guard let at = text.firstIndex(of: "@"), Name.isValidNamespace(text[..<at]),
            let audience = Audience(text[at...])
        else { return nil }
        self.init(namespace: String(text[..<at]), audience: audience)
    }

    /// Whether the namespace belongs to the system instead of an application.
    public var isBuiltIn: Bool { namespace.utf8.first == UInt8(ascii: "_") }

    /// The site, if the audience is a single one.
    package var siteName: String? { if case .site(let name) = audience { name } else { nil } }

    /// Orders by namespace, then audience.
    public static func < (lhs: Scope, rhs: Scope) -> Bool {
        lhs.namespace != rhs.namespace
            ? lhs.namespace < rhs.namespace : lhs.audience < rhs.audience
    }
}

extension Scope: CustomStringConvertible {
    /// `orders@site/s12`.
    public var description: String { "\(namespace)\(audience)" }
}
