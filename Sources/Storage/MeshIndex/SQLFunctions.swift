// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshQuery
internal import MeshSQL

/// The SQLite functions that translated query filters call. Users' own SQL cannot call them.
enum SQLFunctions {
    private typealias Arguments = UnsafeMutablePointer<OpaquePointer?>?

    static func install(in db: Database) throws {
        let flags: Int32 = SQLITE_UTF8 | SQLITE_DETERMINISTIC
        try db.check(
            sqlite3_create_function(
                db.handle, PatternFunction.name, 2, flags, nil,
                { SQLFunctions.containsPattern($0, $2) }, nil, nil))
        try db.check(
            sqlite3_create_function(
                db.handle, "fold_case", 1, flags, nil, { SQLFunctions.foldCase($0, $2) }, nil, nil))
    }

    private static func containsPattern(_ context: OpaquePointer?, _ arguments: Arguments) {
        guard let expression = text(arguments?[0]), let subject = text(arguments?[1]) else {
            return sqlite3_result_int(context, 0)
        }
        let budget: WorkBudget? = WorkBudget.current
        guard budget?.mayContinue() != false else {
            return sqlite3_result_error_code(context, SQLITE_INTERRUPT)
        }
        do {
            let pattern: Pattern = try PatternFunction.pattern(expression)
            try pattern.checkCost(ofTextBytes: subject.utf8.count)
            sqlite3_result_int(context, pattern.isFound(in: subject) ? 1 : 0)
        } catch {
            budget?.refuse(error)
            sqlite3_result_error(context, "\(error)", -1)
        }
    }

    private static func foldCase(_ context: OpaquePointer?, _ arguments: Arguments) {
        guard let folded = text(arguments?[0]).map(TextFolding.foldCase) else {
            return sqlite3_result_value(context, arguments?[0])
        }
        let transient = unsafeBitCast(-1, to: sqlite3_destructor_type.self)
        sqlite3_result_text(context, folded, Int32(clamping: folded.utf8.count), transient)
    }

    private static func text(_ value: OpaquePointer?) -> String? {
        guard sqlite3_value_type(value) == SQLITE_TEXT, let start = sqlite3_value_text(value) else {
            return nil
        }
        let bytes = UnsafeBufferPointer(start: start, count: Int(sqlite3_value_bytes(value)))
        return String(decoding: bytes, as: UTF8.self)
    }
}
