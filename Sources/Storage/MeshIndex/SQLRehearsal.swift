// SPDX-License-Identifier: Apache-2.0

package import MeshQuery
internal import MeshSQL

/// Prepares a statement as a server would, but over empty indexes in memory.
package enum SQLRehearsal {
    private static let timeout: Duration = .seconds(10)

    /// Returns why a statement fails over these indexes, by namespace; nil if it can run.
    ///
    /// - Throws: `SQLSandboxError` if no index could make it run.
    package static func obstacle(
        to sql: String, parameterCount: Int, over indexes: [String: IndexDefinition]
    ) throws -> String? {
        let call = SQLCall(
            sql, arguments: Array(repeating: .null, count: parameterCount), timeout: timeout,
            isStored: true)
        // SQLite parses the whole text before it looks up a name.
        do {
            try SQLSandbox(Database.inMemory, [:], within: timeout).rehearse(call)
        } catch let refusal as SQLSandboxError where refusal.reason.hasPrefix("no such ") {}
        // Two connections share a database of this VFS if its name starts with a slash.
        let path: String = "file:/rehearsal-\(UInt64.random(in: 0 ... .max))?vfs=memdb"
        let database = try Database(path: path)
        defer { database.close() }
        Collation.install(in: database.handle)
        var tables: [String: IndexTables] = [:]
        for (name, definition) in indexes where sql.lowercased().contains(name) {
            let index = IndexTables(number: Int64(tables.count), definition, audience: "")
            try index.create(database)
            tables[name] = index
        }
        let sandbox = try SQLSandbox.open(path, tables, for: call)
        do { try sandbox.rehearse(call) } catch let refusal as SQLSandboxError {
            return refusal.reason
        }
        return tables.isEmpty ? "it uses no indexed namespace" : nil
    }
}
