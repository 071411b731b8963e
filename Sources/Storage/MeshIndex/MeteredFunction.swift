// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshQuery

/// Stands in for a function of SQLite whose cost is the product of its arguments' lengths. It
/// consults the `WorkBudget`, and then calls the original on a connection of its own.
///
/// A statement can make thousands of calls between two calls of the progress handler.
final class MeteredFunction {
    /// A call of these takes milliseconds at worst. They are written as in `EXPLAIN`.
    private static let searches: Set<String> = ["instr(2)", "like(2)", "like(3)", "glob(2)"]
    /// A statement with so few searches keeps the originals, which are faster and can use indexes.
    private static let unmeteredSearchesMax: Int = 16
    /// A single call of these can take many seconds.
    private static let trims: Set<String> = ["trim(2)", "ltrim(2)", "rtrim(2)"]
    private static let trimWorkMax: Int = 1 << 26

    private let isTrim: Bool
    private var connection: OpaquePointer?
    private var statement: OpaquePointer?

    /// Replaces those of a statement's functions that need it. SQLite then prepares it again.
    ///
    /// - Returns: the replacements, which must outlive the statement.
    static func replace(amongCalls calls: [String], in target: OpaquePointer?) throws
        -> [MeteredFunction]
    {
        let hasManySearches: Bool = calls.filter(searches.contains).count > unmeteredSearchesMax
        let costly: Set<String> = hasManySearches ? trims.union(searches) : trims
        return try costly.intersection(calls).map { try MeteredFunction($0, in: target) }
    }

    private init(_ signature: String, in target: OpaquePointer?) throws {
        isTrim = Self.trims.contains(signature)
        let name = String(signature.prefix { $0 != "(" })
        let arity: Int32 = signature.hasSuffix("(3)") ? 3 : 2
        let sql: String = "SELECT \(name)(?, ?\(arity == 3 ? ", ?" : ""))"
        guard sqlite3_open(":memory:", &connection) == SQLITE_OK,
            sqlite3_prepare_v2(connection, sql, -1, &statement, nil) == SQLITE_OK,
            sqlite3_create_function(
                target, name, arity, SQLITE_UTF8 | SQLITE_DETERMINISTIC,
                Unmanaged.passUnretained(self).toOpaque(),
                { MeteredFunction.dispatch($0, count: $1, arguments: $2) }, nil, nil) == SQLITE_OK
        else { throw SQLSandboxError(reason: "out of memory") }
        let limit: Int32 = SQLITE_LIMIT_LIKE_PATTERN_LENGTH
        sqlite3_limit(connection, limit, sqlite3_limit(target, limit, -1))
    }

    deinit {
        sqlite3_finalize(statement)
        sqlite3_close_v2(connection)
    }

    private static func dispatch(
        _ context: OpaquePointer?, count: Int32, arguments: UnsafeMutablePointer<OpaquePointer?>?
    ) {
        guard let function = sqlite3_user_data(context) else { return }
        Unmanaged<MeteredFunction>.fromOpaque(function).takeUnretainedValue()
            .call(context, UnsafeMutableBufferPointer(start: arguments, count: Int(count)))
    }

    private func call(
        _ context: OpaquePointer?, _ arguments: UnsafeMutableBufferPointer<OpaquePointer?>
    ) {
        for (index, argument) in arguments.enumerated() {
            sqlite3_bind_value(statement, Int32(index + 1), argument)
        }
        let budget: WorkBudget? = WorkBudget.current
        if isTrim, arguments.reduce(1, { $0 * Int(sqlite3_value_bytes($1)) }) > Self.trimWorkMax {
            budget?.refuse(
                QueryError(
                    "the lengths of the two arguments of trim multiply to more than \(Self.trimWorkMax)"
                ))
        }
        guard budget?.mayContinue() != false else {
            return sqlite3_result_error_code(context, SQLITE_INTERRUPT)
        }
        defer { sqlite3_reset(statement) }
        guard sqlite3_step(statement) == SQLITE_ROW else {
            return sqlite3_result_error(context, sqlite3_errmsg(connection), -1)
        }
        sqlite3_result_value(context, sqlite3_column_value(statement, 0))
    }
}
