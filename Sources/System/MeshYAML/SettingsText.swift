// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// Reads a settings file as people and their editors write it, and names the usual mistakes.
package enum SettingsText {
    /// The keys are in lower case.
    package static let flagWords: [String: Bool] = [
        "true": true, "yes": true, "on": true, "false": false, "no": false, "off": false,
    ]
    private static let hints: [(sign: String, advice: String)] = [
        ("\t", "indent with spaces, not tabs"),
        ("\u{a0}", "replace the no-break space with a space"),
        ("```", "remove the Markdown fence"),
        (" // ", "comments start with #"),
        (": [::", "put an IPv6 address in quotes"),
        ("[*", "put * in quotes"),
        ("[].", "put a path that contains [] in quotes"),
    ]

    /// Decodes UTF-8, or UTF-16 with a byte order mark, into YAML.
    package static func decode(_ bytes: [UInt8], isJSON: Bool) -> String {
        let isUTF16 = bytes.starts(with: [0xff, 0xfe]) || bytes.starts(with: [0xfe, 0xff])
        // Invalid UTF-8 is harmless in a comment. In a value it is refused later.
        let text =
            (isUTF16 ? String(data: Data(bytes), encoding: .utf16) : nil)
            ?? String(decoding: bytes, as: UTF8.self)
        let content = String(text.unicodeScalars.drop { $0 == "\u{feff}" })
        return isJSON ? yaml(fromJSON: content) : content
    }

    /// Leaves out empty documents. The reason of an error includes advice.
    package static func documents(in text: String) throws(YAMLError) -> [YAMLNode] {
        do { return try YAMLReader.documents(in: text).filter { !$0.isNull } } catch {
            throw YAMLError(kind: error.kind, line: error.line, reason: explain(error, in: text))
        }
    }

    /// Why a scalar is probably not what its author meant, worded to follow the setting's name.
    package static func flaw(of scalar: YAMLNode.Scalar) -> String? {
        if let tag = scalar.tag, !tag.hasPrefix("tag:yaml.org,") {
            return "has the unknown tag '\(tag)'; put the value in quotes"
        }
        if scalar.string.unicodeScalars.contains("\u{fffd}") {
            return "is not valid UTF-8; save the file as UTF-8"
        }
        if scalar.string.unicodeScalars.contains("\u{a0}") {
            return "contains a no-break space; replace it with a space"
        }
        return nil
    }

    /// Rewrites the two things that JSON has and YAML 1.1 lacks: tabs outside brackets, and
    /// surrogate pairs.
    private static func yaml(fromJSON text: String) -> String {
        text.replacing("\t", with: " ").replacing(/(?i)\\\\|\\u(d[89ab]\w\w)\\u(d[c-f]\w\w)/) {
            let units = [$0.1, $0.2].compactMap { $0.flatMap { UInt16($0, radix: 16) } }
            return units.count == 2 ? String(decoding: units, as: UTF16.self) : String($0.0)
        }
    }

    private static func explain(_ error: YAMLError, in text: String) -> String {
        switch error.kind {
        case .syntax:
            let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
            // The parser often notices a mistake one line late.
            let nearby: String = lines.prefix(error.line).suffix(2).joined()
            let hint = Self.hints.first { nearby.contains($0.sign) }.map { "; " + $0.advice }
            return "invalid syntax: \(error.reason)\(hint ?? "")"
        case .encoding: return "\(error.reason); save the file as UTF-8"
        case .duplicateKey, .limit: return error.reason
        }
    }
}
