// SPDX-License-Identifier: Apache-2.0

internal import GRDBSQLite
internal import Glibc
internal import MeshCrypto
package import MeshQuery
internal import MeshStore
internal import Synchronization

/// What a statement gave.
package struct InsightRows: Sendable {
    package let columns: [String]
    package let rows: [[Scalar]]
    /// Whether there were more than are given.
    package let isCut: Bool
}

/// Why a statement was refused, or ended before its time.
package struct InsightRefusal: Error, Sendable {
    package let reason: String
}

/// Statements in SQL over what the indexes hold, for people who want to know.
///
/// Whoever writes one is not trusted. He has a connection of his own that can only read, on which
/// each namespace that he may read is a view. The tables are read through views whose names are
/// chance, since SQLite tells its authorizer only by which view a table is read, and whoever knew
/// that name could give it to a query of his own. The steps, the memory and the time of a statement
/// are bounded.
///
/// Source: sqlite.org, "Defense Against The Dark Arts".
final class Insight {
    /// Most rows of an answer, and most bytes.
    static let rowsMax = 10_000
    static let bytesMax = 4 << 20
    /// Steps of SQLite's machine between two looks at the clock.
    private static let stepsBetweenLooks: Int32 = 50
    /// By how much SQLite's memory may grow meanwhile, that of all connections together.
    private static let memoryMax: Int64 = 64 << 20

    private var connection: OpaquePointer?
    private let end: UInt64
    private let memory = sqlite3_memory_used()
    /// The pages at which the tables begin that may be read, and their indexes.
    private var roots: Set<Int64> = []
    /// The views by which tables may be read.
    private var doors: Set<String> = []
    /// The names of the others, in small letters.
    private var names: Set<String> = []
    /// The tables behind them.
    private var tables: Set<String> = []

    /// Opens a connection to the file of the indexes.
    init(_ path: String, _ views: [String: IndexTables], within time: Duration) throws {
        let (seconds, atto) = time.components
        end =
            Self.clock + UInt64(clamping: seconds) * 1_000_000_000
            + UInt64(clamping: atto / 1_000_000_000)
        let code = sqlite3_open_v2(path, &connection, SQLITE_OPEN_READONLY, nil)
        guard code == SQLITE_OK else { throw refusal() }
        // Said later, this would drop the views.
        try run("PRAGMA temp_store = MEMORY")
        for (name, tables) in views.sorted(by: { $0.key < $1.key }) { try open(name, tables) }
        for (name, tables) in views.sorted(by: { $0.key < $1.key }) { try openLists(name, tables) }
        // What is looked at now is what is read later.
        try run("PRAGMA query_only = 1; PRAGMA trusted_schema = 0; BEGIN")
        try each("SELECT tbl_name, rootpage FROM main.sqlite_schema") { row in
            let name = sqlite3_column_text(row, 0).map { String(cString: $0) } ?? ""
            if tables.contains(name) { roots.insert(sqlite3_column_int64(row, 1)) }
        }
        for (limit, most) in [
            (SQLITE_LIMIT_LENGTH, 65_536), (SQLITE_LIMIT_SQL_LENGTH, 20_000),
            (SQLITE_LIMIT_COLUMN, 200), (SQLITE_LIMIT_EXPR_DEPTH, 100),
            (SQLITE_LIMIT_COMPOUND_SELECT, 20), (SQLITE_LIMIT_VDBE_OP, 50_000),
            (SQLITE_LIMIT_ATTACHED, 0), (SQLITE_LIMIT_LIKE_PATTERN_LENGTH, 100),
            (SQLITE_LIMIT_VARIABLE_NUMBER, 100), (SQLITE_LIMIT_TRIGGER_DEPTH, 0),
        ] as [(Int32, Int32)] { sqlite3_limit(connection, limit, most) }
        let own = Unmanaged.passUnretained(self).toOpaque()
        sqlite3_set_authorizer(
            connection, { Insight.judge($0, $1, first: $2, second: $3, database: $4, inside: $5) },
            own)
        sqlite3_progress_handler(connection, Self.stepsBetweenLooks, { Insight.isLate($0) }, own)
    }

    deinit { sqlite3_close_v2(connection) }

    // MARK: What is to be seen

    /// A view of a namespace's fields, and one of each list's elements.
    private func open(_ name: String, _ tables: IndexTables) throws {
        let fields = tables.extraction.fields.enumerated().map {
            "f\($0.offset) AS \(quoted($0.element.path.description))"
        }
        let columns = (["key", "site", "v AS value"] + fields).joined(separator: ", ")
        self.tables.formUnion([tables.rows] + tables.extraction.lists.indices.map(tables.elements))
        try view(name, "SELECT \(columns) FROM main.\(tables.rows)")
    }

    private func quoted(_ text: String) -> String { "\"\(text)\"" }

    private func openLists(_ name: String, _ tables: IndexTables) throws {
        for (index, list) in tables.extraction.lists.enumerated() {
            let fields = list.fields.enumerated().map { place, field in
                let title =
                    field.path.names.isEmpty ? "value" : field.path.names.joined(separator: ".")
                return "e.c\(place) AS \(quoted(title))"
            }
            try view(
                ([name] + list.path).joined(separator: "_"),
                """
                SELECT d.key, d.site, \(fields.joined(separator: ", "))
                FROM main.\(tables.elements(index)) e JOIN main.\(tables.rows) d ON d.id = e.doc
                """)
        }
    }

    /// SQLite takes names for equal that differ in case alone, and keeps some for itself.
    private func view(_ name: String, _ select: String) throws {
        var name = name.lowercased().hasPrefix("sqlite_") ? "_" + name : name
        while !names.insert(name.lowercased()).inserted { name += "_" }
        let door =
            "_"
            + Sodium.random(16).map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }
            .joined()
        doors.insert(door)
        try run("CREATE TEMP VIEW \(door) AS \(select)")
        try run("CREATE TEMP VIEW \"\(name)\" AS SELECT * FROM \(door)")
    }

    /// Visits the rows of a statement of our own.
    private func each(_ sql: String, _ visit: (OpaquePointer) throws -> Void) throws {
        var statement: OpaquePointer?
        guard sqlite3_prepare_v2(connection, sql, -1, &statement, nil) == SQLITE_OK, let statement
        else { throw refusal() }
        defer { sqlite3_finalize(statement) }
        while sqlite3_step(statement) == SQLITE_ROW { try visit(statement) }
    }

    /// Refuses what would open anything but the tables that may be read.
    ///
    /// The authorizer is not asked about columns that `USING` or `NATURAL` merge; what SQLite's
    /// machine is going to open does not lie.
    private func checkWhatOpens(_ sql: String) throws {
        try each("EXPLAIN " + sql) { row in
            let code = sqlite3_column_text(row, 1).map { String(cString: $0) } ?? ""
            guard code.hasPrefix("Open") || code.hasPrefix("Reopen") || code.hasPrefix("VOpen")
            else { return }
            if ["OpenEphemeral", "OpenAutoindex", "OpenPseudo", "OpenDup"].contains(code) {
                return
            }
            let isAllowed =
                ["OpenRead", "ReopenIdx"].contains(code) && sqlite3_column_int64(row, 4) == 0
                && roots.contains(sqlite3_column_int64(row, 3))
            guard isAllowed else { throw InsightRefusal(reason: "not authorized") }
        }
    }

    private func run(_ sql: String) throws {
        guard sqlite3_exec(connection, sql, nil, nil, nil) == SQLITE_OK else { throw refusal() }
    }

    private func refusal() -> InsightRefusal {
        InsightRefusal(
            reason: sqlite3_errmsg(connection).map { String(cString: $0) } ?? "out of memory")
    }

    // MARK: What may be done

    /// Functions that take neither memory without end nor anything of the machine.
    private static let functions: Set<String> = [
        "abs", "avg", "coalesce", "count", "date", "datetime", "dense_rank", "first_value", "iif",
        "ifnull", "instr", "julianday", "lag", "last_value", "lead", "length", "like", "glob",
        "lower",
        "ltrim", "max", "min", "nth_value", "ntile", "nullif", "rank", "round", "row_number",
        "rtrim",
        "strftime", "substr", "substring", "sum", "time", "total", "trim", "typeof", "unixepoch",
        "upper", "cume_dist", "percent_rank",
    ]

    private static func judge(
        _ own: UnsafeMutableRawPointer?, _ action: Int32, first: UnsafePointer<CChar>?,
        second: UnsafePointer<CChar>?, database: UnsafePointer<CChar>?,
        inside: UnsafePointer<CChar>?
    ) -> Int32 {
        guard let own else { return SQLITE_DENY }
        let insight = Unmanaged<Insight>.fromOpaque(own).takeUnretainedValue()
        let name = first.map { String(cString: $0) } ?? ""
        switch action {
        case SQLITE_SELECT, SQLITE_RECURSIVE: return SQLITE_OK
        case SQLITE_FUNCTION:
            let function = second.map { String(cString: $0).lowercased() } ?? ""
            return functions.contains(function) ? SQLITE_OK : SQLITE_DENY
        case SQLITE_READ:
            if name.lowercased().hasPrefix("sqlite_") { return SQLITE_DENY }
            // The views are of this connection alone, and all else is what they show.
            if let database, String(cString: database) == "temp" { return SQLITE_OK }
            // Of a table whose rows are only counted no column is named, and no view.
            if second.map({ $0.pointee == 0 }) ?? true {
                return insight.tables.contains(name) ? SQLITE_OK : SQLITE_DENY
            }
            let view = inside.map { String(cString: $0) } ?? ""
            return insight.doors.contains(view) ? SQLITE_OK : SQLITE_DENY
        default: return SQLITE_DENY
        }
    }

    /// Nanoseconds, some milliseconds late: it is looked at millions of times.
    private static var clock: UInt64 {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC_COARSE, &time)
        return UInt64(clamping: time.tv_sec) &* 1_000_000_000 &+ UInt64(clamping: time.tv_nsec)
    }

    private static func isLate(_ own: UnsafeMutableRawPointer?) -> Int32 {
        guard let own else { return 1 }
        let insight = Unmanaged<Insight>.fromOpaque(own).takeUnretainedValue()
        let isLarge = sqlite3_memory_used() - insight.memory > memoryMax
        return isLarge || clock > insight.end ? 1 : 0
    }

    // MARK: The statement

    func rows(of sql: String, _ arguments: [Scalar]) throws -> InsightRows {
        var (statement, rest): (OpaquePointer?, UnsafePointer<CChar>?)
        let text = Array(sql.utf8CString)
        let (code, left) = text.withUnsafeBufferPointer { buffer -> (Int32, String) in
            let code = sqlite3_prepare_v2(connection, buffer.baseAddress, -1, &statement, &rest)
            return (code, rest.map { String(cString: $0) } ?? "")
        }
        guard code == SQLITE_OK else { throw refusal() }
        guard let statement else { throw InsightRefusal(reason: "the statement is empty") }
        defer { sqlite3_finalize(statement) }
        guard left.allSatisfy({ $0.isWhitespace || $0 == ";" }) else {
            throw InsightRefusal(reason: "only one statement is allowed per request")
        }
        guard sqlite3_stmt_isexplain(statement) == 0, sqlite3_stmt_readonly(statement) != 0 else {
            throw InsightRefusal(reason: "only SELECT is answered")
        }
        guard Int(sqlite3_bind_parameter_count(statement)) == arguments.count else {
            throw InsightRefusal(
                reason:
                    "wrong number of params: the statement takes \(sqlite3_bind_parameter_count(statement))"
            )
        }
        try checkWhatOpens(sql)
        for (index, value) in arguments.enumerated() {
            bind(value, Int32(index + 1), statement: statement)
        }
        return try read(statement)
    }

    private func bind(_ value: Scalar, _ place: Int32, statement: OpaquePointer) {
        let transient = unsafeBitCast(-1, to: sqlite3_destructor_type.self)
        switch value {
        case .null: sqlite3_bind_null(statement, place)
        case .bool(let value):
            sqlite3_bind_blob(statement, place, [value ? UInt8(1) : 0], 1, transient)
        case .number(let value):
            if let whole = Int64(exactly: value) {
                sqlite3_bind_int64(statement, place, whole)
            } else {
                sqlite3_bind_double(statement, place, value)
            }
        case .text(let text): sqlite3_bind_text(statement, place, text, -1, transient)
        }
    }

    private func read(_ statement: OpaquePointer) throws -> InsightRows {
        let count = sqlite3_column_count(statement)
        let columns = (0..<count).map { place in
            sqlite3_column_name(statement, place).map { String(cString: $0) } ?? ""
        }
        var (rows, bytes): ([[Scalar]], Int) = ([], 0)
        while true {
            switch sqlite3_step(statement) {
            case SQLITE_DONE: return InsightRows(columns: columns, rows: rows, isCut: false)
            case SQLITE_ROW: break
            case SQLITE_INTERRUPT:
                throw InsightRefusal(reason: "the statement exceeded its time or memory limit")
            default: throw refusal()
            }
            guard rows.count < Self.rowsMax, bytes < Self.bytesMax else {
                return InsightRows(columns: columns, rows: rows, isCut: true)
            }
            rows.append((0..<count).map { Self.value(statement, $0) })
            bytes += (0..<count).reduce(0) { $0 + Int(sqlite3_column_bytes(statement, $1)) }
        }
    }

    private static func value(_ statement: OpaquePointer, _ place: Int32) -> Scalar {
        switch sqlite3_column_type(statement, place) {
        case SQLITE_INTEGER, SQLITE_FLOAT: .number(sqlite3_column_double(statement, place))
        case SQLITE_TEXT:
            .text(sqlite3_column_text(statement, place).map { String(cString: $0) } ?? "")
        case SQLITE_BLOB:
            .bool(sqlite3_column_blob(statement, place)?.load(as: UInt8.self) == 1)
        default: .null
        }
    }
}

extension FieldIndex {
    /// Answers a statement over those of some namespaces that it names; what they hold by their
    /// indexes.
    package func insight(
        _ sql: String, _ arguments: [Scalar], over namespaces: [String], within time: Duration
    ) throws -> InsightRows {
        guard let path else {
            throw InsightRefusal(
                reason:
                    "SQL is not available on a server with encryption at rest, which keeps its indexes in memory; use another server"
            )
        }
        // The others are built when somebody asks for them.
        let text = sql.lowercased()
        var views: [String: IndexTables] = [:]
        for name in namespaces where text.contains(name.lowercased()) {
            guard try definition(of: name) != nil else { continue }
            try store.requireComplete(namespace: name, site: nil)
            views[name] = try index(name).0.tables
        }
        guard !views.isEmpty else {
            throw InsightRefusal(
                reason:
                    "the statement uses no indexed namespace that you may read (see: meshctl index create)"
            )
        }
        try catchUp()
        return try Insight(path, views, within: time).rows(of: sql, arguments)
    }
}
