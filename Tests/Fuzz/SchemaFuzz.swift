// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshQuery

/// The first line is a schema and each other line a value. `not` must reverse every verdict.
func fuzzSchema(_ bytes: [UInt8]) {
    let lines = bytes.split(separator: UInt8(ascii: "\n")).map(Array.init)
    guard let document = lines.first, let schema = try? ValueSchema(decoding: document) else {
        return
    }
    // The identifier keeps references within the inner schema. Its path is that of a document
    // without `$id`, so that relative references such as ".#" resolve alike.
    let trimmed = document.drop { " \t\r".utf8.contains($0) }
    let inner =
        trimmed.first == UInt8(ascii: "{")
        ? Array(#"{"$id":"inner:/","#.utf8) + trimmed.dropFirst() : document
    let negation = try? ValueSchema(decoding: Array(#"{"not":"#.utf8) + inner + Array("}".utf8))
    let anything = try? ValueSchema(decoding: Array("true".utf8))
    for value in lines.dropFirst() {
        guard let isValid = verdict(schema, value), verdict(anything, value) == true else {
            continue
        }
        precondition(verdict(negation, value) != isValid, "a schema and its negation agree")
    }
}

/// Nil if there is no schema, or validation reached a limit.
private func verdict(_ schema: ValueSchema?, _ value: [UInt8]) -> Bool? {
    guard let schema else { return nil }
    do { try schema.check(value) } catch { return error.isLimit ? nil : false }
    return true
}

/// The first line is an expression and the rest is text. Doubling it as `a|a` must change nothing.
func fuzzPattern(_ bytes: [UInt8]) {
    let source = String(decoding: bytes.prefix { $0 != UInt8(ascii: "\n") }, as: UTF8.self)
    let text = String(decoding: bytes.drop { $0 != UInt8(ascii: "\n") }.dropFirst(), as: UTF8.self)
    guard let pattern = try? Pattern(source) else { return }
    let isFound = pattern.isFound(in: text)
    // A bracket first in a class can pair with one of the copy.
    guard !source.utf8.contains(UInt8(ascii: "]")), let twice = try? Pattern("\(source)|\(source)")
    else { return }
    precondition(twice.isFound(in: text) == isFound, "an alternation changed the result")
}
