// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Takes fields out of a JSON value, for answers that are to be short.
package enum Projection {
    /// An object with the fields that are there, each under its path as it was asked for.
    ///
    /// - Returns: nil where the value is no object.
    package static func object(of bytes: [UInt8], with paths: [FieldPath]) -> [UInt8]? {
        guard var json = try? StrictJSON(bytes), json.kind == .object else { return nil }
        var found: [String: [UInt8]] = [:]
        guard (try? read(&json, [], wanted: Set(paths.map(\.names)), found: &found)) != nil else {
            return nil
        }
        var object: [UInt8] = [UInt8(ascii: "{")]
        for path in paths {
            guard let value = found[path.names.joined(separator: ".")] else { continue }
            if object.count > 1 { object.append(UInt8(ascii: ",")) }
            // No name of a path needs an escape.
            object += Array("\"\(path)\":".utf8) + value
        }
        return object + [UInt8(ascii: "}")]
    }

    private static func read(
        _ json: inout StrictJSON, _ above: [String], wanted: Set<[String]>,
        found: inout [String: [UInt8]]
    ) throws(StrictJSON.Failure) {
        var members = try json.beginObject()
        while let name = try json.nextMember(&members) {
            let path = above + [name]
            if wanted.contains(path) {
                found[path.joined(separator: ".")] = try json.raw()
            } else if json.kind == .object, wanted.contains(where: { $0.starts(with: path) }) {
                try read(&json, path, wanted: wanted, found: &found)
            } else {
                try json.skipValue()
            }
        }
    }
}
