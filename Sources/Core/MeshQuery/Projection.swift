// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Extracts a query's selected fields from a JSON value.
package enum Projection {
    /// An object with the fields that exist, each under its path. A path with `[]` gives a list.
    ///
    /// - Returns: nil if the value is not an object.
    package static func object(of bytes: [UInt8], with paths: [FieldPath]) -> [UInt8]? {
        guard let found = values(at: paths.map { $0.list ?? $0.names }, in: bytes) else {
            return nil
        }
        var object = [UInt8(ascii: "{")]
        for (path, value) in zip(paths, found) {
            guard let value else { continue }
            if object.count > 1 { object.append(UInt8(ascii: ",")) }
            object += (path.title.quoted + ":").utf8
            object += path.list == nil || path.names.isEmpty ? value : pluck(path.names, value)
        }
        object.append(UInt8(ascii: "}"))
        return object
    }

    /// One field of each element, and null for elements without it.
    private static func pluck(_ names: [String], _ list: [UInt8]) -> [UInt8] {
        var elements = [list]
        if var json = try? StrictJSON(list), var items = try? json.beginArray() {
            elements = []
            while (try? json.nextElement(&items)) == true, let element = try? json.raw() {
                elements.append(element)
            }
        }
        let cells = elements.map { values(at: [names], in: $0)?[0] ?? Array("null".utf8) }
        return [UInt8(ascii: "[")] + cells.joined(separator: ",".utf8) + [UInt8(ascii: "]")]
    }

    private static func values(at paths: [[String]], in bytes: [UInt8]) -> [[UInt8]?]? {
        guard var json = try? StrictJSON(bytes), var members = try? json.beginObject() else {
            return nil
        }
        var found = [[UInt8]?](repeating: nil, count: paths.count)
        var remaining = paths.count
        do {
            while remaining > 0, let name = try json.nextMember(&members) {
                let wanted = paths.indices.filter { paths[$0].first == name }
                guard !wanted.isEmpty else {
                    try json.skipValue()
                    continue
                }
                remaining -= wanted.count
                let value = try json.raw()
                let nested = wanted.filter { paths[$0].count > 1 }
                for index in wanted where paths[index].count == 1 { found[index] = value }
                guard !nested.isEmpty else { continue }
                let inner = values(at: nested.map { Array(paths[$0].dropFirst()) }, in: value)
                for (index, value) in zip(nested, inner ?? []) { found[index] = value }
            }
        } catch { return nil }
        return found
    }
}
