// SPDX-License-Identifier: Apache-2.0

/// The path of a field in a JSON value: `price`, `size.width`, or `variants[].colour` for a field
/// of each element of a list.
package struct FieldPath: Hashable, Sendable, CustomStringConvertible {
    package static let namesMax = 8
    package static let nameBytesMax = 256

    /// The components up to `[]`; nil if the path has no `[]`.
    package let list: [String]?
    /// The components after `[]`, or all of them if there is none. It is empty for `tags[]`.
    package let names: [String]

    package static let key = FieldPath(list: nil, names: ["_key"])
    /// The site of the record; empty for one that all sites share.
    package static let site = FieldPath(list: nil, names: ["_site"])
    /// The whole value if it is not an object, and otherwise its member `value`, as in a counter.
    package static let value = FieldPath(list: nil, names: ["_value"])
    /// The time of the write, in milliseconds since 1970.
    package static let written = FieldPath(list: nil, names: ["_written_ms"])
    /// The name of the token that wrote the record; missing if it was written without one.
    package static let writer: FieldPath = FieldPath(list: nil, names: ["_writer"])

    package init(list: [String]?, names: [String]) {
        self.list = list
        self.names = names
    }

    /// Parses a path; nil if it is invalid. A name may be in double quotes: `"No. of items"`.
    package init?(_ text: some StringProtocol) {
        guard let parts = String(text).splitOutsideQuotes(at: "."), parts.count <= Self.namesMax
        else { return nil }
        var (list, names): ([String]?, [String]) = (nil, [])
        for part in parts {
            let isList = part.utf8.suffix(2).elementsEqual("[]".utf8)
            let word = isList ? String(Substring(part.utf8.dropLast(2))) : part
            let name = word.unquoted ?? word
            guard (1...Self.nameBytesMax).contains(name.utf8.count), !isList || list == nil,
                name.utf8.allSatisfy({ $0 >= 0x20 }),
                word.unquoted != nil || !word.utf8.contains(UInt8(ascii: "\""))
            else { return nil }
            names.append(name)
            if isList { (list, names) = (names, []) }
        }
        self.init(list: list, names: names)
    }

    package static func parse(_ text: String) throws(QueryError) -> FieldPath {
        guard let path = FieldPath(text) else {
            throw QueryError(
                "'\(text)' is not a valid field path; put a name with . , or : in double quotes")
        }
        return path
    }

    /// Whether version 0.1.0 can parse it: all names consist of letters, digits, `_` and `-`.
    var isPlain: Bool {
        ((list ?? []) + names).allSatisfy { name in
            name.utf8.count <= 64
                && name.utf8.allSatisfy {
                    $0 >= 0x80 || $0.isDigit || $0.isLetter || "_-".utf8.contains($0)
                }
        }
    }

    /// Whether the name is reserved. An index may declare those of `IndexDefinition.metadata`.
    package var isBuiltIn: Bool { self == .key || self == .site || self == .value }

    /// The form that `init` parses.
    package var description: String {
        joined { name in
            let needsQuotes =
                name.utf8.contains { ".,:\"".utf8.contains($0) }
                || name.utf8.suffix(2).elementsEqual("[]".utf8)
            return needsQuotes ? name.quoted : name
        }
    }

    /// The path without quotes, which labels the field in results.
    package var title: String { joined { $0 } }

    private func joined(_ spell: (String) -> String) -> String {
        let head = list.map { [$0.map(spell).joined(separator: ".") + "[]"] } ?? []
        return (head + names.map(spell)).joined(separator: ".")
    }

    /// The path relative to an element of its list.
    package var inElement: FieldPath { FieldPath(list: nil, names: names) }
}
