// SPDX-License-Identifier: Apache-2.0

/// A URI reference in `$id` or `$ref`. It only names parts of one document; nothing is fetched.
///
/// Source: RFC 3986, §5.2.
struct SchemaURI: Hashable {
    private var scheme: Substring?
    private var authority: Substring?
    private var path: Substring = ""
    private var query: Substring?

    /// The base of a document without `$id`.
    static let document = SchemaURI(scheme: "holdfast", path: "/")

    /// Resolves a reference against this URI, and decodes its fragment.
    func resolving(_ reference: String) -> (uri: SchemaURI, fragment: [UInt8]) {
        var rest = reference[...]
        func suffix(after mark: Character) -> Substring? {
            guard let index = rest.firstIndex(of: mark) else { return nil }
            defer { rest = rest[..<index] }
            return rest[index...].dropFirst()
        }
        let fragment = Self.percentDecoded(suffix(after: "#") ?? "")
        var target = SchemaURI(query: suffix(after: "?"))
        if let colon = rest.firstIndex(of: ":"), !rest[..<colon].contains("/") {
            target.scheme = rest[..<colon].lowercased()[...]
            rest = rest[colon...].dropFirst()
        }
        if rest.hasPrefix("//") {
            let authority = rest.dropFirst(2).prefix { $0 != "/" }
            target.authority = authority
            rest = rest[authority.endIndex...]
        }
        if target.scheme == nil, target.authority == nil {
            target.authority = authority
            if rest.isEmpty {
                rest = path
                target.query = target.query ?? query
            } else if !rest.hasPrefix("/") {
                let folder = path.lastIndex(of: "/").map { path[...$0] }
                rest = (folder ?? (authority == nil ? "" : "/")) + rest
            }
        }
        target.scheme = target.scheme ?? scheme
        target.path = Self.withoutDotSegments(rest)
        return (target, fragment)
    }

    private static func withoutDotSegments(_ path: Substring) -> Substring {
        let segments = path.split(separator: "/", omittingEmptySubsequences: false)
        var kept: [Substring] = []
        for segment in segments where segment != "." {
            if segment != ".." {
                kept.append(segment)
            } else if kept != [""] {
                _ = kept.popLast()
            }
        }
        if segments.last == "." || segments.last == ".." { kept.append("") }
        return kept.joined(separator: "/")[...]
    }

    private static func percentDecoded(_ text: Substring) -> [UInt8] {
        var (rest, bytes) = (Array(text.utf8)[...], [UInt8]())
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "%"), rest.count >= 2,
                let value = UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16)
            {
                bytes.append(value)
                rest = rest.dropFirst(2)
            } else {
                bytes.append(byte)
            }
        }
        return bytes
    }
}
