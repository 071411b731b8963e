// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery

/// The view through which users' SQL reads a namespace's records (alias `d`), or the elements
/// (alias `e`) of a list, which is an indexed JSON array in those records.
struct SQLView {
    struct Column {
        let name: String
        let source: String
        let path: FieldPath
        /// A field that this column's name shadows, and the name of that field's own column.
        var shadows: (path: FieldPath, name: String)?
    }

    let namespace: String
    /// The preferred name. `SQLSandbox` changes it if it is taken.
    let name: String
    private let source: String
    private(set) var columns: [Column] = []

    init(_ namespace: String, _ tables: IndexTables) {
        (self.namespace, name, source) = (namespace, namespace, "main.\(tables.rows) d")
        let fields = tables.extractor.fields.map(\.path)
        // An indexed member `value` gives the built-in column its type.
        let value = fields.first { $0.names == ["value"] } ?? .value
        add("key", .key, in: tables)
        add("site", .site, in: tables)
        add("value", value, in: tables)
        // The first field is always the whole value, which has its column already.
        for path in fields.dropFirst() { add(path.title, path, in: tables) }
    }

    init(_ namespace: String, _ tables: IndexTables, list index: Int) {
        let list = tables.extractor.lists[index]
        self.namespace = namespace
        name = ([namespace] + list.path).joined(separator: "_")
        source = "main.\(tables.elements(index)) e JOIN main.\(tables.rows) d ON d.id = e.doc"
        add("key", .key, in: tables)
        add("site", .site, in: tables)
        for path in list.fields.map(\.path) {
            add(path.names.isEmpty ? "value" : path.inElement.title, path, in: tables)
        }
    }

    var select: String {
        let all = columns.map { "\($0.source) AS \(Self.quoted($0.name))" }
        return "SELECT \(all.joined(separator: ", ")) FROM \(source)"
    }

    static func quoted(_ name: String) -> String {
        "\"" + name.unicodeScalars.map { $0 == "\"" ? "\"\"" : String($0) }.joined() + "\""
    }

    /// SQL names ignore case. A name that is taken gets a number, as SQLite would give it.
    private mutating func add(_ title: String, _ path: FieldPath, in tables: IndexTables) {
        guard let column = tables.column(of: path, in: path.list == nil ? "d" : "e") else { return }
        func index(of name: String) -> Int? {
            columns.firstIndex { $0.name.lowercased() == name.lowercased() }
        }
        var (name, number) = (title, 0)
        while index(of: name) != nil {
            number += 1
            name = "\(title):\(number)"
        }
        if let other = index(of: title), columns[other].path != path {
            columns[other].shadows = (path, name)
        }
        columns.append(Column(name: name, source: column.value, path: path))
    }
}
