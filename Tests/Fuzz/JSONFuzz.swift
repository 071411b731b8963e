// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshReplication

/// `StrictJSON` must accept a text by skipping it exactly when it does by reading it, and an
/// object must survive being split into members and joined again.
func fuzzJSON(_ bytes: [UInt8]) {
    let isValid = (try? StrictJSON.check(bytes)) != nil
    // Reading a string does not skip the white space before it.
    let trimmed = Array(bytes.drop { [0x20, 0x09, 0x0a, 0x0d].contains($0) })
    precondition(isValid == ((try? readWhole(trimmed)) != nil), "skipping and reading disagree")
    guard let members = try? FieldObject.members(of: bytes) else { return }
    precondition(isValid, "an invalid text has members")
    let again = try? FieldObject.members(of: FieldObject.encode(members))
    precondition(again?.elementsEqual(members, by: ==) == true, "members changed in a round trip")
    let merged = FieldObject.merge(trimmed, into: trimmed)
    precondition((try? StrictJSON.check(merged)) != nil, "a merge patch produced invalid JSON")
}

private func readWhole(_ bytes: [UInt8]) throws {
    var json = try StrictJSON(bytes)
    try read(&json)
    try json.end()
}

private func read(_ json: inout StrictJSON) throws {
    switch json.kind {
    case .object:
        var members = try json.beginObject()
        while try json.nextMember(&members) != nil { try read(&json) }
    case .array:
        var elements = try json.beginArray()
        while try json.nextElement(&elements) { try read(&json) }
    case .text: _ = try json.text()
    case .bool: _ = try json.bool()
    case .null: _ = try json.isNull()
    case .number:
        var copy = json
        _ = try? copy.integer()
        _ = try json.raw()
    }
}
