// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshCore
internal import MeshQuery

/// A search without an index: each word must be in the key or in a string or number of the value.
struct SubstringSearch: Sendable {
    private let words: [String]

    init(_ text: String) throws { words = try TextSearch.foldedWords(of: text) }

    var isEmpty: Bool { words.isEmpty }

    func matches(key: RecordKey, body: [UInt8]) throws -> Bool {
        if words.isEmpty { return true }
        let texts: [String] = try (["\(key)"] + Self.texts(of: body)).map(TextFolding.fold)
        // `strstr` takes linear time, but stops at NUL. No word contains that or a space.
        let joined: [CChar] =
            texts.joined(separator: " ").utf8.map { CChar(truncatingIfNeeded: $0 == 0 ? 32 : $0) }
        let terminated: [CChar] = joined + [0]
        return words.allSatisfy { strstr(terminated, $0) != nil }
    }

    /// A value that is not JSON is one text, unless it is binary.
    private static func texts(of body: [UInt8]) -> [String] {
        do {
            var (json, texts): (StrictJSON, [String]) = (try StrictJSON(body), [])
            try collect(&json, into: &texts)
            try json.end()
            return texts
        } catch { return String(validating: body, as: UTF8.self).map { [$0] } ?? [] }
    }

    private static func collect(_ json: inout StrictJSON, into texts: inout [String]) throws {
        switch json.kind {
        case .object:
            var members = try json.beginObject()
            while try json.nextMember(&members) != nil { try collect(&json, into: &texts) }
        case .array:
            var elements = try json.beginArray()
            while try json.nextElement(&elements) { try collect(&json, into: &texts) }
        case .text: texts.append(try json.text())
        case .number: texts.append(String(decoding: try json.raw(), as: UTF8.self))
        case .bool, .null: try json.skipValue()
        }
    }
}
