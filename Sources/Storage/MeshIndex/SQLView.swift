// SPDX-License-Identifier: Apache-2.0

internal import MeshQuery

/// The view through which users' SQL reads a namespace's records (alias `d`), or the elements
/// (alias `e`) of a list, which is an indexed JSON array in those records.
struct SQLView {
    struct Column {
        let name: String
        let source: String
        let path: FieldPath
        /// Whether the column is called `_writer`, but holds a member of the value.
        let isForgeableWriter: Bool
        /// A field that this column's name shadows, and the name of that field's own column.
        var shadows: (path: FieldPath, name: String)?
    }

    private static let builtIn: [FieldPath] =
        [.key, .site, .value] + IndexDefinition.metadata.map(\.path)

    let namespace: String
    /// The preferred name. `SQLSandbox` changes it if it is taken.
    let name: String
    private let source: String
    private(set) var columns: [Column] = []

    init(_ namespace: String, _ tables: IndexTables) {
        (self.namespace, name, source) = (namespace, namespace, "main.\(tables.rows) d")
        let fields = tables.extractor.fields.prefix(tables.extractor.valueFieldCount).map(\.path)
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

    /// The built-in fields whose names occur in a statement as words.
    static func builtInFields(namedIn sql: String) -> [FieldPath] {
        let words: [Substring] = sql.lowercased().split {
            !$0.isLetter && !$0.isNumber && $0 != "_"
        }
        return builtIn.filter { words.contains(Substring($0.title)) }
    }

    /// Adds built-in fields of the record, unless an indexed field has their name.
    func adding(_ builtIn: [FieldPath], of tables: IndexTables) -> SQLView {
        var view: SQLView = self
        for path in builtIn where !columns.contains(where: { $0.name.lowercased() == path.title }) {
            view.add(path.title, path, in: tables)
        }
        return view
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
        let isForgeable: Bool =
            name.lowercased() == FieldPath.writer.title && tables.definition.declares(path)
        columns.append(
            Column(name: name, source: column.value, path: path, isForgeableWriter: isForgeable))
    }
}
