// SPDX-License-Identifier: Apache-2.0

// These functions are inlinable, so that each caller specialises them for its result type.
extension Database {
    /// Runs `body` after the statement `begin`, and commits unless it throws.
    @inlinable public func transaction<T>(_ begin: String, _ body: () throws -> T) throws -> T {
        try run(begin)
        do {
            let result: T = try body()
            try run("COMMIT")
            return result
        } catch {
            // The caller needs the first error. If this fails too, so does the next BEGIN.
            if isInTransaction { try? run("ROLLBACK") }
            throw error
        }
    }

    /// Runs a statement up to its first row.
    @inlinable public func run(_ sql: String, _ values: SQLValue...) throws {
        try run(sql, list: values)
    }

    /// Runs a statement up to its first row.
    @inlinable public func run(_ sql: String, list values: [SQLValue]) throws {
        try self.each(sql, list: values) { _ in false }
    }

    /// Maps every row.
    @inlinable public func rows<T>(
        _ sql: String, _ values: SQLValue..., map: (SQLRow) throws -> T
    ) throws -> [T] {
        try rows(sql, list: values, map: map)
    }

    /// Maps every row.
    @inlinable public func rows<T>(
        _ sql: String, list values: [SQLValue], map: (SQLRow) throws -> T
    ) throws -> [T] {
        var all: [T] = []
        try self.each(sql, list: values) {
            all.append(try map($0))
            return true
        }
        return all
    }

    /// Maps the first row, if there is one.
    @inlinable public func first<T>(
        _ sql: String, _ values: SQLValue..., map: (SQLRow) throws -> T
    ) throws -> T? {
        try first(sql, list: values, map: map)
    }

    /// Maps the first row, if there is one.
    @inlinable public func first<T>(
        _ sql: String, list values: [SQLValue], map: (SQLRow) throws -> T
    ) throws -> T? {
        var found: T?
        try self.each(sql, list: values) {
            found = try map($0)
            return false
        }
        return found
    }

    /// The first column of the first row; 0 if there is no row.
    public func integer(_ sql: String) throws -> Int { try first(sql) { Int($0[0].int) } ?? 0 }

    /// Looks in the main database only.
    public func tableExists(_ name: String) throws -> Bool {
        let sql: String = "SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = ?"
        return try first(sql, .text(name)) { _ in true } ?? false
    }
}
