// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery

/// A search without an index: each word must be in the key or in a string or number of the value.
struct SubstringSearch: Sendable {
    private let words: [[UInt8]]

    init(_ text: String) throws {
        words = try TextSearch.foldedWords(of: text).map { Array($0.utf8) }
    }

    var isEmpty: Bool { words.isEmpty }

    func matches(key: RecordKey, body: [UInt8]) throws -> Bool {
        if words.isEmpty { return true }
        let texts: [[UInt8]] = try (["\(key)"] + Self.texts(of: body)).map {
            Array(try TextFolding.fold($0).utf8)
        }
        return words.allSatisfy { word in texts.contains { $0.containsBytes(word[...]) } }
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
