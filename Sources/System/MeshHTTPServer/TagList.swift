// SPDX-License-Identifier: Apache-2.0

/// The value of `If-Match` or `If-None-Match` (RFC 9110, §13.1).
package enum TagList: Equatable {
    package struct Tag: Equatable {
        package let isWeak: Bool
        package let text: Substring
    }

    /// `*`, which matches any existing value.
    case any
    case tags([Tag])

    /// Returns nil for a malformed list; an empty list is valid (§5.6.1). A tag without quotes is
    /// accepted, because a shell easily removes them.
    package init?(_ field: String) {
        var rest = field[...].drop { Self.isSpace($0) }
        if rest.first == "*" {
            guard rest.dropFirst().allSatisfy(Self.isSpace) else { return nil }
            self = .any
            return
        }
        var tags: [Tag] = []
        while let first = rest.first {
            if first == "," || Self.isSpace(first) {
                rest = rest.dropFirst()
                continue
            }
            let isWeak = rest.hasPrefix("W/\"")
            if isWeak { rest = rest.dropFirst(2) }
            let text: Substring
            if rest.first == "\"" {
                rest = rest.dropFirst()
                guard let end = rest.firstIndex(of: "\"") else { return nil }
                text = rest[..<end]
                rest = rest[rest.index(after: end)...]
                guard rest.first.map({ $0 == "," || Self.isSpace($0) }) ?? true else { return nil }
            } else {
                text = rest.prefix { $0 != "," && !Self.isSpace($0) }
                guard text.utf8.allSatisfy({ (0x21...0x7e).contains($0) && $0 != 0x22 }),
                    text.first != "*"
                else { return nil }
                rest = rest[text.endIndex...]
            }
            tags.append(Tag(isWeak: isWeak, text: text))
        }
        self = .tags(tags)
    }

    private static func isSpace(_ character: Character) -> Bool {
        character == " " || character == "\t"
    }

    /// Whether the list matches a tag by weak comparison (§8.8.3.2).
    package func contains(_ tag: String) -> Bool {
        switch self {
        case .any: true
        case .tags(let tags): tags.contains { $0.text == tag }
        }
    }
}
