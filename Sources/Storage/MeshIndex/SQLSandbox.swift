// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshBasics
internal import MeshCore
internal import MeshCrypto
internal import MeshQuery

/// Why an SQL statement was rejected or aborted.
package struct SQLSandboxError: Error, Sendable {
    package let reason: String
}

/// Runs an untrusted SQL statement against the query index, with limits on size, memory and time.
///
/// Each statement gets a new read-only connection, with one public view per namespace that the
/// caller may read. A public view selects from a secret view, which has a random name. The
/// authorizer allows a table to be read only through a secret view.
///
/// SQLite tells the authorizer only the name of the enclosing view. If a statement knew a secret
/// view's name, the statement could imitate the view with a `WITH` clause.
///
/// Source: sqlite.org, "Defense Against The Dark Arts".
final class SQLSandbox {
    /// The number of SQLite instructions between checks of the time and memory limits.
    private static let stepsPerCheck: Int32 = 50
    private static let memoryMax: Int = 64 << 20
    /// Parts of SQLite's planner allocate nothing, so only the size of their input bounds them.
    /// Their time is quadratic in it, and reaches a few seconds at this size.
    private static let preparationMemoryMax: Int = 8 << 20
    private static let instructionsMax: Int32 = 50_000
    private static let textBytesMax: Int = 20_000

    private var connection: OpaquePointer?
    private let time: Duration
    /// It starts with the first use, after the views have been created.
    private lazy var budget: WorkBudget = WorkBudget(
        of: "statement", time: time, bytes: SQLSandbox.memoryMax)
    private var steps: Int = 0
    private var meteredFunctions: [MeteredFunction] = []
    /// The namespaces that may be read, by the root pages of their tables and indexes.
    private var rootPages: [Int64: String] = [:]
    /// The random names of the inner views, through which tables may be read.
    private var secretViews: Set<String> = []
    /// The views that statements can use, by lower-case name.
    private var views: [String: SQLView] = [:]
    /// The namespace of each underlying table.
    private var tables: [String: String] = [:]
    /// The namespaces whose tables the statement opens.
    private(set) var namespacesRead: Set<String> = []
    /// The columns that the statement uses, by namespace.
    private(set) var columnsRead: [String: [SQLView.Column]] = [:]
    /// The functions that the statement calls.
    private var functionsCalled: Set<String> = []
    private var caller: SQLCall.Caller?

    /// Whether the statement counts or adds up rows.
    var computesTotal: Bool { !functionsCalled.isDisjoint(with: ["avg", "count", "sum", "total"]) }

    /// Opens a sandbox whose views have the built-in fields that a statement needs.
    ///
    /// A view cannot hide a column from `*`. It therefore gains a built-in field only for a
    /// statement that names the field and cannot be prepared without it.
    static func open(_ path: String, _ indexes: [String: IndexTables], for call: SQLCall) throws
        -> SQLSandbox
    {
        let plain = try SQLSandbox(path, indexes, within: call.timeout)
        let named: [FieldPath] = SQLView.builtInFields(namedIn: call.sql)
        if named.isEmpty { return plain }
        try plain.allowDoubleQuotedStrings(false)
        let isSufficient: Bool = try plain.withinBudget {
            guard let statement = try? plain.prepare(call.sql) else { return false }
            sqlite3_finalize(statement)
            return true
        }
        if isSufficient { return plain }
        return try SQLSandbox(path, indexes, adding: named, within: call.timeout)
    }

    init(
        _ path: String, _ indexes: [String: IndexTables], adding builtIn: [FieldPath] = [],
        within time: Duration
    ) throws {
        self.time = time
        let code = sqlite3_open_v2(path, &connection, SQLITE_OPEN_READONLY | SQLITE_OPEN_URI, nil)
        guard code == SQLITE_OK else { throw lastError() }
        // This must come first, because changing it drops all temporary views.
        try run("PRAGMA temp_store = MEMORY")
        Collation.install(in: connection)
        try installCallerFunctions()
        let sorted = indexes.sorted { $0.key < $1.key }
        for (name, index) in sorted {
            try create(SQLView(name, index).adding(builtIn, of: index))
        }
        for (name, index) in sorted {
            let lists = index.extractor.lists.indices
            for list in lists {
                try create(SQLView(name, index, list: list).adding(builtIn, of: index))
            }
            for table in [index.rows] + lists.map(index.elements) { tables[table] = name }
        }
        // The transaction keeps the root pages that are read here valid for the statement.
        try run("PRAGMA query_only = 1; PRAGMA trusted_schema = 0; BEGIN")
        try each("SELECT tbl_name, rootpage FROM main.sqlite_schema") { row in
            let name = sqlite3_column_text(row, 0).map { String(cString: $0) } ?? ""
            if let namespace = tables[name] { rootPages[sqlite3_column_int64(row, 1)] = namespace }
        }
        for (limit, maximum) in [
            (SQLITE_LIMIT_LENGTH, 65_536),
            (SQLITE_LIMIT_COLUMN, 200), (SQLITE_LIMIT_EXPR_DEPTH, 100),
            (SQLITE_LIMIT_COMPOUND_SELECT, 20), (SQLITE_LIMIT_VDBE_OP, Self.instructionsMax),
            (SQLITE_LIMIT_ATTACHED, 0), (SQLITE_LIMIT_LIKE_PATTERN_LENGTH, 100),
            (SQLITE_LIMIT_VARIABLE_NUMBER, 100), (SQLITE_LIMIT_TRIGGER_DEPTH, 0),
        ] as [(Int32, Int32)] { sqlite3_limit(connection, limit, maximum) }
        let context = Unmanaged.passUnretained(self).toOpaque()
        sqlite3_set_authorizer(
            connection,
            { SQLSandbox.authorize($0, $1, first: $2, second: $3, database: $4, inside: $5) },
            context)
        sqlite3_progress_handler(
            connection, Self.stepsPerCheck, { SQLSandbox.shouldInterrupt($0) }, context)
    }

    deinit {
        sqlite3_close_v2(connection)
        ReadMeter.count(steps: steps)
    }

    // MARK: Views

    /// Adds underscores to a name that SQLite reserves, or that differs from another only in case.
    private func create(_ view: SQLView) throws {
        var name = view.name.lowercased().hasPrefix("sqlite_") ? "_\(view.name)" : view.name
        while views[name.lowercased()] != nil { name += "_" }
        views[name.lowercased()] = view
        let secretView = "_" + Hex.encode(Sodium.random(16))
        secretViews.insert(secretView)
        try run("CREATE TEMP VIEW \(secretView) AS \(view.select)")
        try run("CREATE TEMP VIEW \(SQLView.quoted(name)) AS SELECT * FROM \(secretView)")
    }

    private func noteRead(of name: String, in view: String) {
        guard let view = views[view.lowercased()],
            let column = view.columns.first(where: { $0.name == name }),
            columnsRead[view.namespace]?.contains(where: { $0.path == column.path }) != true
        else { return }
        columnsRead[view.namespace, default: []].append(column)
    }

    private func each(_ sql: String, _ visit: (OpaquePointer) throws -> Void) throws {
        var statement: OpaquePointer?
        guard sqlite3_prepare_v2(connection, sql, -1, &statement, nil) == SQLITE_OK, let statement
        else { throw lastError() }
        defer { sqlite3_finalize(statement) }
        while sqlite3_step(statement) == SQLITE_ROW { try visit(statement) }
        guard sqlite3_reset(statement) == SQLITE_OK else { throw lastError() }
    }

    /// Rejects a statement whose bytecode opens anything but the permitted tables.
    ///
    /// The authorizer is not enough, because it is not called for columns that `USING` or `NATURAL`
    /// merge.
    ///
    /// - Returns: the bytecode's calls of functions, such as `like(2)`.
    private func checkOpenedTables(_ sql: String) throws -> [String] {
        var calls: [String] = []
        try each("EXPLAIN " + sql) { row in
            let code = sqlite3_column_text(row, 1).map { String(cString: $0) } ?? ""
            if code == "Function", let name = sqlite3_column_text(row, 5) {
                calls.append(String(cString: name))
            }
            guard code.hasPrefix("Open") || code.hasPrefix("Reopen") || code.hasPrefix("VOpen")
            else { return }
            if ["OpenEphemeral", "OpenAutoindex", "OpenPseudo", "OpenDup"].contains(code) {
                return
            }
            // EXPLAIN's column 3 is the root page, and column 4 the database (0 for `main`).
            guard ["OpenRead", "ReopenIdx"].contains(code), sqlite3_column_int64(row, 4) == 0,
                let namespace = rootPages[sqlite3_column_int64(row, 3)]
            else { throw SQLSandboxError(reason: "not authorized") }
            namespacesRead.insert(namespace)
        }
        return calls
    }

    private func run(_ sql: String) throws {
        guard sqlite3_exec(connection, sql, nil, nil, nil) == SQLITE_OK else { throw lastError() }
    }

    private func lastError() -> SQLSandboxError {
        SQLSandboxError(
            reason: sqlite3_errmsg(connection).map { String(cString: $0) } ?? "out of memory")
    }

    // MARK: The caller

    private func installCallerFunctions() throws {
        let flags: Int32 = SQLITE_UTF8 | SQLITE_DETERMINISTIC
        let sandbox: UnsafeMutableRawPointer = Unmanaged.passUnretained(self).toOpaque()
        let codes: [Int32] = [
            sqlite3_create_function(
                connection, "caller", 0, flags, sandbox,
                { context, _, _ in SQLSandbox.returnCaller(to: context, isBare: false) }, nil, nil),
            sqlite3_create_function(
                connection, "caller_name", 0, flags, sandbox,
                { context, _, _ in SQLSandbox.returnCaller(to: context, isBare: true) }, nil, nil),
        ]
        guard codes.allSatisfy({ $0 == SQLITE_OK }) else { throw lastError() }
    }

    private static func returnCaller(to context: OpaquePointer?, isBare: Bool) {
        guard let sandbox = sqlite3_user_data(context),
            let caller = Unmanaged<SQLSandbox>.fromOpaque(sandbox).takeUnretainedValue().caller
        else { return sqlite3_result_null(context) }
        let text: String = isBare ? caller.name : caller.writer
        let transient = unsafeBitCast(-1, to: sqlite3_destructor_type.self)
        sqlite3_result_text(context, text, Int32(clamping: text.utf8.count), transient)
    }

    /// Refuses a statement that would trust a `_writer` which comes from a record's value.
    private func checkWriterColumns() throws {
        if functionsCalled.isDisjoint(with: ["caller", "caller_name"]) { return }
        for (namespace, columns) in columnsRead {
            for column in columns where column.isForgeableWriter {
                throw SQLSandboxError(
                    reason:
                        "the index of \(namespace) declares '\(column.path)', which a client can set, so it cannot identify the caller; remove it from the index"
                )
            }
        }
    }

    // MARK: Authorization and limits

    /// These functions use bounded memory and have no access to the host.
    private static let allowedFunctions: Set<String> = [
        "abs", "avg", "coalesce", "count", "date", "datetime", "dense_rank", "first_value", "iif",
        "ifnull", "instr", "julianday", "lag", "last_value", "lead", "length", "like", "glob",
        "lower", "ltrim", "max", "min", "nth_value", "ntile", "nullif", "rank", "round",
        "row_number", "rtrim", "strftime", "substr", "substring", "sum", "time", "total", "trim",
        "typeof", "unixepoch", "upper", "cume_dist", "percent_rank", "caller", "caller_name",
    ]

    private static func authorize(
        _ context: UnsafeMutableRawPointer?, _ action: Int32, first: UnsafePointer<CChar>?,
        second: UnsafePointer<CChar>?, database: UnsafePointer<CChar>?,
        inside: UnsafePointer<CChar>?
    ) -> Int32 {
        guard let context else { return SQLITE_DENY }
        let sandbox = Unmanaged<SQLSandbox>.fromOpaque(context).takeUnretainedValue()
        let name = first.map { String(cString: $0) } ?? ""
        switch action {
        case SQLITE_SELECT, SQLITE_RECURSIVE: return SQLITE_OK
        case SQLITE_FUNCTION:
            let function = second.map { String(cString: $0).lowercased() } ?? ""
            sandbox.functionsCalled.insert(function)
            return allowedFunctions.contains(function) ? SQLITE_OK : SQLITE_DENY
        case SQLITE_READ:
            if name.lowercased().hasPrefix("sqlite_") { return SQLITE_DENY }
            // The `temp` schema holds only this connection's views, which are safe to read.
            let column = second.map { String(cString: $0) } ?? ""
            if let database, String(cString: database) == "temp" {
                sandbox.noteRead(of: column, in: name)
                return SQLITE_OK
            }
            // For `count(*)`, SQLite reports no column and no view. The table may be a harmless
            // `WITH` table, so allow the read. `checkOpenedTables` rejects forbidden tables later.
            if column.isEmpty { return SQLITE_OK }
            let view = inside.map { String(cString: $0) } ?? ""
            return sandbox.secretViews.contains(view) ? SQLITE_OK : SQLITE_DENY
        default: return SQLITE_DENY
        }
    }

    private static func shouldInterrupt(_ context: UnsafeMutableRawPointer?) -> Int32 {
        guard let context else { return 1 }
        let sandbox = Unmanaged<SQLSandbox>.fromOpaque(context).takeUnretainedValue()
        sandbox.steps += Int(stepsPerCheck)
        return sandbox.budget.mayContinue() ? 0 : 1
    }

    private func withinBudget<T>(_ body: () throws -> T) throws -> T {
        do { return try budget.enforce(body) } catch let refusal as QueryError {
            throw SQLSandboxError(reason: refusal.description)
        }
    }

    // MARK: Execution

    /// - Parameter admit: receives the namespaces that the statement reads, before it starts.
    func run(
        _ call: SQLCall, into sink: inout some RowSink, admit: (Set<String>) throws -> Void
    ) throws -> [FieldWarning] {
        try withinBudget { try execute(call, into: &sink, admit: admit) }
    }

    private func execute(
        _ call: SQLCall, into sink: inout some RowSink, admit: (Set<String>) throws -> Void
    ) throws -> [FieldWarning] {
        caller = call.caller
        var warnings: [FieldWarning] = []
        let statement: OpaquePointer
        // SQLite would read a misspelt name in double quotes as a string. Only a stored statement,
        // which may rely on that behaviour, is allowed to do so, with a warning.
        try allowDoubleQuotedStrings(false)
        do { statement = try prepare(call.sql) } catch let refusal as SQLSandboxError
            where call.isStored
        {
            try allowDoubleQuotedStrings(true)
            statement = try prepare(call.sql)
            let message = "\(refusal.reason); it was read as a string, which needs single quotes"
            warnings.append(FieldWarning(.ambiguousName, field: "", message: message))
        }
        defer { sqlite3_finalize(statement) }
        try check(statement, call)
        try budget.exempting { try admit(namespacesRead) }
        for (index, value) in call.arguments.enumerated() {
            guard bind(value, Int32(index + 1), statement: statement) == SQLITE_OK else {
                throw lastError()
            }
        }
        try read(statement, into: &sink)
        return warnings
    }

    private func allowDoubleQuotedStrings(_ isAllowed: Bool) throws {
        for option in [SQLITE_DBCONFIG_DQS_DDL, SQLITE_DBCONFIG_DQS_DML]
        where mesh_sqlite_set_option(connection, option, isAllowed ? 1 : 0) != SQLITE_OK {
            throw lastError()
        }
    }

    /// Throws what SQLite finds wrong with a statement, unless that is an unknown table.
    func checkSyntax(of sql: String) throws {
        do {
            try withinBudget { _ = sqlite3_finalize(try prepare(sql)) }
        } catch let refusal as SQLSandboxError where refusal.reason.hasPrefix("no such table") {}
    }

    /// Makes the checks of `run` on a stored statement, and does not start it.
    func rehearse(_ call: SQLCall) throws {
        try allowDoubleQuotedStrings(true)
        try withinBudget {
            let statement: OpaquePointer = try prepare(call.sql)
            defer { sqlite3_finalize(statement) }
            try check(statement, call)
        }
    }

    private func prepare(_ sql: String) throws -> OpaquePointer {
        guard sql.utf8.count <= Self.textBytesMax else {
            throw SQLSandboxError(reason: "a statement may have at most \(Self.textBytesMax) bytes")
        }
        var (statement, rest): (OpaquePointer?, UnsafePointer<CChar>?)
        let text = Array(sql.utf8CString)
        let limitName: String = "preparation's memory limit"
        let (code, trailing) = text.withUnsafeBufferPointer { buffer -> (Int32, String) in
            let code: Int32 = budget.limiting(to: Self.preparationMemoryMax, named: limitName) {
                sqlite3_prepare_v2(connection, buffer.baseAddress, -1, &statement, &rest)
            }
            return (code, rest.map { String(cString: $0) } ?? "")
        }
        // SQLite reports too much bytecode in this way. A refusal by the budget overrides it.
        if code == SQLITE_NOMEM {
            throw SQLSandboxError(
                reason: "the statement exceeded its limit of \(Self.instructionsMax) instructions")
        }
        guard code == SQLITE_OK else { throw lastError() }
        guard let statement else { throw SQLSandboxError(reason: "the statement is empty") }
        guard trailing.allSatisfy({ $0.isWhitespace || $0 == ";" }) else {
            sqlite3_finalize(statement)
            throw SQLSandboxError(reason: "only one statement is allowed per request")
        }
        return statement
    }

    private func check(_ statement: OpaquePointer, _ call: SQLCall) throws {
        guard sqlite3_stmt_isexplain(statement) == 0, sqlite3_stmt_readonly(statement) != 0 else {
            throw SQLSandboxError(reason: "only SELECT statements are allowed")
        }
        guard Int(sqlite3_bind_parameter_count(statement)) == call.arguments.count else {
            throw SQLSandboxError(
                reason:
                    "wrong number of params: the statement takes \(sqlite3_bind_parameter_count(statement))"
            )
        }
        let calls: [String] = try checkOpenedTables(call.sql)
        meteredFunctions = try MeteredFunction.replace(amongCalls: calls, in: connection)
        // Other functions can mean another plan.
        if !meteredFunctions.isEmpty { _ = try checkOpenedTables(call.sql) }
        try checkWriterColumns()
    }

    private func bind(_ value: Scalar, _ index: Int32, statement: OpaquePointer) -> Int32 {
        let transient = unsafeBitCast(-1, to: sqlite3_destructor_type.self)
        return switch value {
        case .null: sqlite3_bind_null(statement, index)
        case .bool(let value): sqlite3_bind_int64(statement, index, value ? 1 : 0)
        case .integer(let value): sqlite3_bind_int64(statement, index, value)
        case .number(let value): sqlite3_bind_double(statement, index, value)
        case .text(let text):
            sqlite3_bind_text(statement, index, text, Int32(clamping: text.utf8.count), transient)
        }
    }

    private func read(_ statement: OpaquePointer, into sink: inout some RowSink) throws {
        let columns = 0..<sqlite3_column_count(statement)
        func text(_ pointer: UnsafePointer<CChar>?) -> String {
            pointer.map { String(cString: $0) } ?? ""
        }
        try sink.begin(columns: columns.map { text(sqlite3_column_name(statement, $0)) })
        let mayBeBoolean = columns.map {
            text(sqlite3_column_decltype(statement, $0)) == Scalar.untypedColumn
        }
        while true {
            switch sqlite3_step(statement) {
            case SQLITE_DONE: return
            case SQLITE_ROW: break
            default: throw lastError()
            }
            let row = zip(columns, mayBeBoolean).map { Self.value(statement, $0, mayBeBoolean: $1) }
            guard try sink.append(row) else { return }
        }
    }

    private static func value(
        _ statement: OpaquePointer, _ column: Int32, mayBeBoolean: Bool
    ) -> Scalar {
        switch sqlite3_column_type(statement, column) {
        case SQLITE_INTEGER: return .integer(sqlite3_column_int64(statement, column))
        case SQLITE_FLOAT:
            let number = sqlite3_column_double(statement, column)
            return mayBeBoolean ? Scalar(storedReal: number) : .number(number)
        case SQLITE_TEXT, SQLITE_BLOB:
            let start = sqlite3_column_text(statement, column)
            let count = start == nil ? 0 : Int(sqlite3_column_bytes(statement, column))
            let bytes = UnsafeBufferPointer(start: start, count: count)
            return .text(String(decoding: bytes, as: UTF8.self))
        default: return .null
        }
    }
}
