// SPDX-License-Identifier: Apache-2.0

/// Detects a source's filter that excludes every message, which usually means a typo in it.
package struct FilterMatches: Sendable {
    /// A stream causes a warning only after this many exclusions without any match.
    private static let missesMin: Int = 20

    private var misses: Int = 0
    private var hasMatch: Bool = false
    private var coversTable: Bool = false

    package init() {}

    /// Counts all rows of a table, so the result is conclusive at any size.
    package static var wholeTable: FilterMatches {
        var matches = FilterMatches()
        matches.coversTable = true
        return matches
    }

    package mutating func record(isMatch: Bool) {
        if isMatch { hasMatch = true } else { misses += 1 }
    }

    /// Messages are parsed only until the first match.
    package mutating func record(_ messages: [Message], mapping: Mapping, ownSource: String) {
        for message in messages where !hasMatch && !mapping.allowsNoMatch {
            guard let isMatch = mapping.admits(message, ownSource: ownSource) else { continue }
            record(isMatch: isMatch)
        }
    }

    package mutating func add(_ other: FilterMatches) {
        // An empty table says nothing about the rows to come.
        coversTable = coversTable && misses > 0
        misses += other.misses
        hasMatch = hasMatch || other.hasMatch
    }

    package func warning(for mapping: Mapping) -> String? {
        guard !hasMatch, !mapping.allowsNoMatch, misses >= (coversTable ? 1 : Self.missesMin)
        else { return nil }
        let subject: String =
            coversTable ? "every row of the table" : "all \(misses) messages since the start"
        return "the mapping has excluded \(subject); check the fields, values and types in "
            + "'filter', 'delete_when' and the templates, or set 'allow_no_match: true'"
    }
}
