// SPDX-License-Identifier: Apache-2.0

internal import Logging

/// Removes record keys and passwords from a line before it is stored. The stored log is not
/// encrypted, an erasure does not reach it, and support bundles include it.
enum LogRedaction {
    private static let mark: String = "(hidden)"

    static func apply(to entry: LogEntry) -> LogEntry {
        func redact(_ text: String) -> String {
            (entry.level >= .warning ? withoutQuotation(text) : text)
                .split(separator: " ", omittingEmptySubsequences: false)
                .map(redacted(word:)).joined(separator: " ")
        }
        var result: LogEntry = entry
        result.message = redact(entry.message)
        result.fields = entry.fields.mapValues(redact)
        return result
    }

    /// Errors put outside input in single quotes. That input may itself contain quotes, so
    /// everything up to the last one goes. Advice to run a command stays.
    private static func withoutQuotation(_ text: String) -> String {
        let bytes: [UInt8] = Array(text.utf8)
        let quote = UInt8(ascii: "'")
        let opening: Int? = bytes.indices.first { index in
            bytes[index] == quote && (index == 0 || " (=".utf8.contains(bytes[index - 1]))
                && !bytes[index...].starts(with: "'meshctl ".utf8)
        }
        guard let opening else { return text }
        let end: Int = bytes[(opening + 1)...].lastIndex(of: quote).map { $0 + 1 } ?? bytes.count
        return String(decoding: bytes[..<opening], as: UTF8.self) + mark
            + String(decoding: bytes[end...], as: UTF8.self)
    }

    private static func redacted(word: Substring) -> String {
        if word.hasPrefix("/v1/records/") || word.hasPrefix("/v1/files/") {
            let segments: [Substring] = word.split(separator: "/", maxSplits: 3)
            if segments.count == 4 { return "/\(segments[..<3].joined(separator: "/"))/\(mark)" }
        }
        var word = String(word)
        if let start = word.firstRange(of: "://")?.upperBound,
            let end = word[start...].lastIndex(of: "@")
        {
            word.replaceSubrange(start..<end, with: mark)
        }
        return word.firstRange(of: "password=").map { word[..<$0.upperBound] + mark } ?? word
    }
}
