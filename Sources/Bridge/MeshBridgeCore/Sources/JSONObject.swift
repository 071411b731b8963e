// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery

/// The members of a JSON object, each as the bytes in which it was written.
struct JSONObject {
    let members: [String: [UInt8]]

    init(_ bytes: [UInt8]) throws(StrictJSON.Failure) {
        members = Dictionary(try StrictJSON.members(of: bytes)) { _, last in last }
    }

    /// Returns nil for a field that is missing or null.
    func bytes(at path: [String]) -> [UInt8]? {
        var found = path.first.flatMap { members[$0] }
        for name in path.dropFirst() {
            found = found.flatMap { try? JSONObject($0) }?.members[name]
        }
        // Only `null` begins with "n".
        return found?.first == UInt8(ascii: "n") ? nil : found
    }

    func scalar(_ name: String) -> String? { members[name].flatMap(Self.scalar(of:)) }
    func scalar(at path: [String]) -> String? { bytes(at: path).flatMap(Self.scalar(of:)) }

    /// Returns a string's text, or a number or Boolean as it was written.
    static func scalar(of bytes: [UInt8]) -> String? {
        guard var json = try? StrictJSON(bytes) else { return nil }
        switch json.kind {
        case .text: return try? json.text()
        case .number, .bool: return String(decoding: bytes, as: UTF8.self)
        case .object, .array, .null: return nil
        }
    }
}

extension FieldPath {
    /// Parses a path that leads to at most one value.
    static func single(_ text: String) throws -> FieldPath {
        let path = try parse(text)
        guard path.list == nil else {
            throw BridgeError("'\(text)' has a value for each element; name the list without []")
        }
        return path
    }
}
