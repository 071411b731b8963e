// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Replaces a record's key in a target's error message with the event's id. Keys can be personal
/// data, and erasing a record does not clean the status in which such messages appear.
///
/// It finds the key verbatim, percent-encoded, escaped as in JSON or SQL, and truncated.
package struct KeyRedaction: Sendable {
    /// Keys shorter than this are not redacted, because they look like the message's own words.
    private static let bytesMin: Int = 3
    /// Keys shorter than this are redacted only where they appear as a whole word.
    private static let distinctiveBytes: Int = 8

    private let key: String
    private let id: String

    package init(key: String, id: String) { (self.key, self.id) = (key, id) }
    package init(_ event: FeedEvent) { self.init(key: event.key ?? "", id: event.id) }

    package func applied(to message: String) -> String {
        guard key.utf8.count >= Self.bytesMin else { return message }
        let spellings: [[String]] = key.unicodeScalars.map(Self.spellings)
        let text: [UInt8] = Array(message.utf8)
        var (result, start): ([UInt8], Int) = ([], 0)
        while start < text.count {
            if let end = Self.endOfMatch(spellings, in: text, at: start),
                key.utf8.count >= Self.distinctiveBytes || Self.isWord(start..<end, in: text)
            {
                result += "<\(id)>".utf8
                start = end
            } else {
                result.append(text[start])
                start += 1
            }
        }
        return String(decoding: result, as: UTF8.self)
    }

    private static func endOfMatch(_ spellings: [[String]], in text: [UInt8], at start: Int) -> Int?
    {
        var ends: [Int] = [start]
        for choices in spellings {
            var next: [Int] = []
            for end in ends {
                if end - start >= bytesMin, text[end...].elementsEqual("…".utf8) { return end }
                for choice in choices where text[end...].starts(with: choice.utf8) {
                    let after: Int = end + choice.utf8.count
                    if !next.contains(after) { next.append(after) }
                }
            }
            if next.isEmpty { return nil }
            ends = next
        }
        return ends.max()
    }

    private static func spellings(of scalar: Unicode.Scalar) -> [String] {
        let plain = String(scalar)
        if scalar.isASCII, isAlphanumeric(UInt8(scalar.value)) { return [plain] }
        var all: [String] = [plain, "\\" + plain]
        if scalar == "'" || scalar == "\"" { all.append(plain + plain) }
        if scalar.properties.isWhitespace { all += [" ", "+", "\\n", "\\r", "\\t"] }
        for uppercase in [true, false] {
            func hex(_ value: Int, digits: Int) -> String {
                String(String(0x10000 + value, radix: 16, uppercase: uppercase).suffix(digits))
            }
            all.append(plain.utf8.map { "%\(hex(Int($0), digits: 2))" }.joined())
            all.append(plain.utf16.map { "\\u\(hex(Int($0), digits: 4))" }.joined())
        }
        return all
    }

    private static func isWord(_ range: Range<Int>, in text: [UInt8]) -> Bool {
        let before: ArraySlice<UInt8> = text[..<range.lowerBound]
        let followsEscape: Bool = before.dropLast(2).last == UInt8(ascii: "%")
        return (followsEscape || !isAlphanumeric(before.last ?? 0))
            && !isAlphanumeric(text[range.upperBound...].first ?? 0)
    }

    private static func isAlphanumeric(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "a"..."z", "A"..."Z", "0"..."9": true
        default: false
        }
    }
}
