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
    /// The results of the SQL functions `caller()` and `caller_name()`.
    package typealias Caller = (writer: String, name: String)

    let sql: String
    let arguments: [Scalar]
    let timeout: Duration
    /// A stored statement may predate the rule that double quotes always name a column.
    let isStored: Bool
    /// Nil for a client without a token.
    package var caller: Caller?

    package init(_ sql: String, arguments: [Scalar], timeout: Duration, isStored: Bool) {
        (self.sql, self.arguments, self.timeout, self.isStored) = (
            sql, arguments, timeout, isStored
        )
    }
}

extension SQLCall {
    /// What starts and ends a string, a quoted name or a comment.
    private static let delimiters: [(start: String, end: String)] = [
        ("'", "'"), ("\"", "\""), ("`", "`"), ("[", "]"), ("--", "\n"), ("/*", "*/"),
    ]
    private static let literalWarningsMax: Int = 10

    /// Warnings of arguments and literals that look like numbers or dates, but compare as text.
    fileprivate var operandWarnings: [FieldWarning] {
        // A literal with `%` is most likely a pattern for `LIKE`.
        let ofLiterals: [FieldWarning] = literals.filter { !$0.contains("%") }.sorted()
            .compactMap { FieldWarning(aboutOperand: .text($0)) }
        let ofArguments: [FieldWarning] = arguments.compactMap { FieldWarning(aboutOperand: $0) }
        return ofArguments + ofLiterals.prefix(Self.literalWarningsMax)
    }

    /// The statement's strings. One that contains an escaped quote is returned in pieces.
    private var literals: Set<String> {
        var literals: Set<String> = []
        var rest: ArraySlice<UInt8> = Array(sql.utf8)[...]
        while !rest.isEmpty {
            guard let pair = Self.delimiters.first(where: { rest.starts(with: $0.start.utf8) })
            else {
                rest.removeFirst()
                continue
            }
            rest.removeFirst(pair.start.utf8.count)
            let end: Int =
                rest.indices.first { rest[$0...].starts(with: pair.end.utf8) } ?? rest.endIndex
            if pair.start == "'" { literals.insert(String(decoding: rest[..<end], as: UTF8.self)) }
            rest = rest[end...].dropFirst(pair.end.utf8.count)
        }
        return literals
    }
}

extension FieldIndex {
    /// Runs a statement in an `SQLSandbox` that exposes those of `namespaces` that it mentions.
    ///
    /// - Parameter admit: receives the namespaces that the statement reads, and may refuse them.
    /// - Returns: the warnings about the columns that it read.
    package func run(
        _ call: SQLCall, over namespaces: [String], isOperator: Bool,
        into sink: inout some RowSink, admit: (Set<String>) throws -> Void
    ) async throws -> [FieldWarning] {
        guard let path = follower.path else {
            throw SQLSandboxError(
                reason:
                    "SQL is not available on a server with encryption at rest, which keeps its indexes in memory; use another server"
            )
        }
        // Build indexes only for the namespaces that occur in the statement's text.
        let text = call.sql.lowercased()
        var specs: [String: IndexSpec] = [:]
        for name in namespaces where text.contains(name.lowercased()) {
            guard try definition(of: name) != nil else { continue }
            try store.repairs.requireComplete(namespace: name, site: nil)
            specs[name] = try await updates.prepare(name)
        }
        return try await sqlScheduler.withSlot(isOperator: isOperator) {
            guard !specs.isEmpty else {
                // The index file may not exist yet.
                try SQLSandbox(":memory:", [:], within: call.timeout).checkSyntax(of: call.sql)
                throw SQLSandboxError(
                    reason:
                        "the statement uses no indexed namespace that this server holds and you may read (see: meshctl index create)"
                )
            }
            let tables = try specs.mapValues { try follower.completeIndex($0).index.tables }
            var warnings: [FieldWarning] = follower.staleWarnings(for: specs.keys.sorted())
            let sandbox = try SQLSandbox.open(path, tables, for: call)
            warnings += try sandbox.run(call, into: &sink, admit: admit)
            warnings += call.operandWarnings
            for (namespace, spec) in specs.sorted(by: { $0.key < $1.key }) {
                if sandbox.computesTotal, sandbox.namespacesRead.contains(namespace) {
                    let count: Int = try await duplicateCount(of: spec)
                    if let warning = FieldWarning(duplicates: count, in: namespace) {
                        warnings.append(warning)
                    }
                }
                guard let columns = sandbox.columnsRead[namespace] else { continue }
                warnings += try await statistics(of: spec).warnings(
                    for: columns.map { .init($0.path, .any) })
                warnings += columns.compactMap(\.ambiguity)
            }
            return warnings
        }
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
