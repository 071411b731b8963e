// SPDX-License-Identifier: Apache-2.0

/// Parses `Accept` and `Accept-Encoding` (RFC 9110, §12.5).
package enum Accept {
    /// Whether the header names the type explicitly, with a weight above zero.
    package static func includes(_ type: String, in field: String?) -> Bool {
        guard let field else { return false }
        return field.split(separator: ",").contains { range in
            let parts = range.split(separator: ";").map { trimmed($0).lowercased() }
            guard parts.first == type else { return false }
            return !parts.dropFirst().contains { part in
                let weight = part.split(separator: "=", maxSplits: 1).map(trimmed)
                return weight.count == 2 && weight[0] == "q" && Double(weight[1]) == 0
            }
        }
    }

    private static func trimmed(_ text: Substring) -> Substring {
        let start = text.drop { $0 == " " || $0 == "\t" }
        guard let last = start.lastIndex(where: { $0 != " " && $0 != "\t" }) else { return "" }
        return start[...last]
    }
}
