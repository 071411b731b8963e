// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery
internal import MeshYAML

/// A column of the PostgreSQL sink that holds one field of each value.
package struct TypedColumn: Sendable {
    private static let countMax = 200
    /// These columns belong to the sink or to PostgreSQL.
    private static let reservedNames: Set<String> = [
        "scope", "key", "entry", "id", "namespace", "site", "value", "raw", "content_type", "etag",
        "siblings", "author", "life", "sequence", "written_at", "snapshot",
        "tableoid", "xmin", "cmin", "xmax", "cmax", "ctid",
    ]

    package let name: String
    package let type: ColumnType
    let path: FieldPath
    /// Suppresses the warning that no value has this field.
    let isOptional: Bool

    /// A hash of the column's definition. If it changes, the column must be filled again.
    package var fingerprint: String { Fingerprint.of([name, "\(type)", "\(path)"]) }

    static func read(_ section: inout Section) throws -> [TypedColumn] {
        guard section.names.count <= countMax else {
            throw section.failure(nil, "has more than \(countMax) columns")
        }
        return try section.names.map { try read(&section, name: $0) }
    }

    private static func read(_ section: inout Section, name: String) throws -> TypedColumn {
        guard (1...63).contains(name.utf8.count), !name.utf8.contains(0) else {
            throw section.failure(name, "a column's name must have 1 to 63 bytes, and no NUL")
        }
        guard !reservedNames.contains(name) else {
            throw section.failure(
                name, "every table has this column; write OTHER_NAME: {field: \(name), type: TYPE}")
        }
        func details(_ column: inout Section) throws -> TypedColumn {
            TypedColumn(
                name: name, type: try column.required("type") { try ColumnType(parsing: $0) },
                path: try column.required("field", default: name, parse: field),
                isOptional: try column.flag("optional"))
        }
        let hasDetails = try section.tree(name) { $0.mapping != nil }
        if hasDetails == true, let column = try section.section(name, with: details) {
            return column
        }
        return try section.required(name) {
            TypedColumn(
                name: name, type: try ColumnType(parsing: $0), path: try field(name),
                isOptional: false)
        }
    }

    private static func field(_ text: String) throws -> FieldPath {
        let path = try FieldPath.single(text)
        guard path != .key, path != .site else {
            throw BridgeError("every table has the columns key and site")
        }
        return path
    }

    /// Returns each column's input for PostgreSQL, which is nil for a missing or null field.
    ///
    /// - Parameter json: nil for a value of another content type.
    package static func cells(of columns: [TypedColumn], in json: [UInt8]?)
        -> [Result<String?, BridgeError>]
    {
        let object = json.flatMap { try? JSONObject($0) }
        return columns.map { column in
            Result { () throws(BridgeError) -> String? in
                guard let json else { throw column.conversionError("the value is not JSON") }
                return try column.cell(in: json, object: object)
            }
        }
    }

    /// Whether the value has this column's field. A JSON null counts as present.
    func hasField(in object: JSONObject?) -> Bool {
        guard let object else { return path == .value }
        var parents: [String] = path == .value ? ["value"] : path.names
        guard let name = parents.popLast() else { return true }
        let parent: JSONObject? =
            parents.isEmpty ? object : object.bytes(at: parents).flatMap { try? JSONObject($0) }
        return parent?.members[name] != nil
    }

    private func cell(in json: [UInt8], object: JSONObject?) throws(BridgeError) -> String? {
        var field = json
        if object == nil {
            do {
                var reader = try StrictJSON(json)
                field = try reader.raw()
                try reader.end()
            } catch { throw conversionError("the value is not valid JSON: \(error.reason)") }
        }
        let null = Array("null".utf8)
        // As in queries, `_value` is a whole scalar or the total of a counter.
        let names = path == .value ? (object == nil ? [] : ["value"]) : path.names
        for (depth, name) in names.enumerated() where field != null {
            guard let parent = depth == 0 ? object : try? JSONObject(field) else {
                throw conversionError("what should contain '\(name)' is not an object")
            }
            field = parent.members[name] ?? null
        }
        if field == null { return nil }
        // The error omits the value, because it is logged and a later erasure cannot clean logs.
        guard let text = JSONObject.scalar(of: field), let input = type.input(for: text) else {
            throw conversionError("the field '\(path)' does not fit \(type)")
        }
        return input
    }

    private func conversionError(_ reason: String) -> BridgeError {
        BridgeError("column '\(name)': \(reason)")
    }
}
