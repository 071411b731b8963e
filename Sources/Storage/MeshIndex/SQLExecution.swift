// SPDX-License-Identifier: Apache-2.0

package import MeshQuery
internal import MeshStore

/// Receives the result of an SQL statement row by row.
package protocol RowSink {
    mutating func begin(columns: [String]) throws
    /// - Returns: false to stop the statement.
    mutating func append(_ row: [Scalar]) throws -> Bool
}

package struct SQLCall: Sendable {
    let sql: String
    let arguments: [Scalar]
    let timeout: Duration
    /// A stored statement may predate the rule that double quotes always name a column.
    let isStored: Bool

    package init(_ sql: String, arguments: [Scalar], timeout: Duration, isStored: Bool) {
        (self.sql, self.arguments, self.timeout, self.isStored) = (
            sql, arguments, timeout, isStored
        )
    }
}

extension FieldIndex {
    /// Runs a statement in an `SQLSandbox` that exposes those of `namespaces` that it mentions.
    ///
    /// - Parameter admit: receives the namespaces that the statement reads, and may refuse them.
    /// - Returns: the warnings about the columns that it read.
    package func run(
        _ call: SQLCall, over namespaces: [String], into sink: inout some RowSink,
        admit: (Set<String>) throws -> Void
    ) throws -> [FieldWarning] {
        guard let path = follower.path else {
            throw SQLSandboxError(
                reason:
                    "SQL is not available on a server with encryption at rest, which keeps its indexes in memory; use another server"
            )
        }
        // Catch up before choosing tables, because a new feed epoch discards the indexes.
        try catchUp()
        // Build indexes only for the namespaces that occur in the statement's text.
        let text = call.sql.lowercased()
        var indexes: [String: IndexTables] = [:]
        for name in namespaces where text.contains(name.lowercased()) {
            guard try definition(of: name) != nil else { continue }
            try store.repairs.requireComplete(namespace: name, site: nil)
            indexes[name] = try follower.index(name).0.tables
        }
        guard !indexes.isEmpty else {
            // The index file may not exist yet.
            try SQLSandbox(":memory:", [:], within: call.timeout).checkSyntax(of: call.sql)
            throw SQLSandboxError(
                reason:
                    "the statement uses no indexed namespace that this server holds and you may read (see: meshctl index create)"
            )
        }
        try catchUp()
        let sandbox = try SQLSandbox(path, indexes, within: call.timeout)
        var warnings = try sandbox.run(call, into: &sink, admit: admit)
        warnings += call.arguments.compactMap { FieldWarning(aboutOperand: $0) }
        for (namespace, columns) in sandbox.columnsRead.sorted(by: { $0.key < $1.key }) {
            warnings += try statistics(of: namespace).warnings(
                for: columns.map { .init($0.path, .any) })
            warnings += columns.compactMap(\.ambiguity)
        }
        return warnings
    }
}

extension SQLView.Column {
    /// A warning if this column shadows a field of the same name.
    fileprivate var ambiguity: FieldWarning? {
        shadows.map { field, other in
            FieldWarning(
                .ambiguousName, field: field.title,
                message:
                    "the column \(name) is \(path); the field '\(field)' is the column \(SQLView.quoted(other))"
            )
        }
    }
}
