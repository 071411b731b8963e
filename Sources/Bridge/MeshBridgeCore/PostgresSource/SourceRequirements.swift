// SPDX-License-Identifier: Apache-2.0

/// Decides whether a source can follow its table without losing a change.
package struct SourceRequirements {
    private static let indexAdvice = "use REPLICA IDENTITY USING INDEX, without generated columns"

    private let catalog: SourceCatalog
    private let settings: PostgresSourceSettings
    private var problems: [UnmetRequirements.Problem] = []

    package let table: SourceTable
    /// The statement that adds the table to the publication, or nil if it is there already.
    package private(set) var setup: String?

    /// - Throws: `UnmetRequirements`, or `BridgeError` if the settings do not fit the table.
    package init(_ catalog: SourceCatalog, settings: PostgresSourceSettings, mapping: Mapping)
        throws
    {
        guard let table = catalog.table else {
            throw BridgeError(
                "the database \(catalog.quotedDatabase) has no table \(settings.topic)")
        }
        (self.catalog, self.settings, self.table) = (catalog, settings, table)
        try requireColumns(at: mapping.paths)
        checkServer()
        checkPrivileges()
        checkKeys(mapping)
        // This fix comes last: UPDATE fails on a published table that lacks a replica identity.
        checkPublication()
        guard problems.isEmpty else { throw UnmetRequirements(problems: problems) }
    }

    private func requireColumns(at paths: [[String]]) throws(BridgeError) {
        let named: Set<String> = Set(paths.compactMap(\.first) + settings.columns)
        if let unknown = named.subtracting(table.columns.map(\.name)).min() {
            throw BridgeError("\(table.quotedName) has no column '\(unknown)', or it is generated")
        }
        let selected: [SourceTable.Column] = settings.selection(from: table)
        for path in paths where !path.isEmpty {
            guard let column = selected.first(where: { $0.name == path[0] }) else {
                throw BridgeError("'columns' must include '\(path[0])', which the mapping uses")
            }
            guard path.count == 1 || column.isJSON else {
                throw BridgeError(
                    "the column '\(path[0])' is not json or jsonb, so it has no field '\(path[1])'")
            }
        }
    }

    private mutating func require(_ isMet: Bool, _ problem: String, fix: String? = nil) {
        if !isMet { problems.append((problem, fix)) }
    }

    private func sqlList(_ names: Set<String>) -> String {
        table.columns.filter { names.contains($0.name) }.map(\.quotedName).joined(separator: ", ")
    }

    private mutating func checkServer() {
        require(!catalog.isReplica, "The server is a replica; connect to the primary")
        require(
            !catalog.synchronousStandbys.contains("*"),
            "Commits would wait for the bridge; replace * in synchronous_standby_names with names")
        require(
            catalog.walLevel == "logical", "Enable logical decoding, and restart PostgreSQL",
            fix: "ALTER SYSTEM SET wal_level = logical")
        require(
            catalog.otherSlots < catalog.slotsMax, "Allow another slot, and restart PostgreSQL",
            fix: "ALTER SYSTEM SET max_replication_slots = \(catalog.slotsMax + 10)")
    }

    private mutating func checkPrivileges() {
        let user = catalog.quotedUser
        require(catalog.mayReplicate, "Allow replication", fix: "ALTER ROLE \(user) REPLICATION")
        require(
            catalog.mayUseTemporaryTables, "Allow temporary tables",
            fix: "GRANT TEMPORARY ON DATABASE \(catalog.quotedDatabase) TO \(user)")
        require(
            table.isSchemaUsable, "Allow the schema",
            fix: "GRANT USAGE ON SCHEMA \(catalog.quotedSchema) TO \(user)")
        require(
            table.isReadable, "Allow reading",
            fix: "GRANT SELECT ON \(table.quotedName) TO \(user)")
        require(!table.hidesRows, "Row security hides rows", fix: "ALTER ROLE \(user) BYPASSRLS")
    }

    private mutating func checkKeys(_ mapping: Mapping) {
        // A partial index counts only if the mapping, too, selects a subset of the rows.
        let isUnique = table.uniqueIndexes.contains {
            $0.columns.isSubset(of: mapping.addressFields)
                && (!$0.isPartial || !mapping.conditionFields.isEmpty)
        }
        require(
            isUnique, "Two rows could share a record; change the key or add an index",
            fix: "CREATE UNIQUE INDEX ON \(table.quotedName) (\(sqlList(mapping.addressFields)))")
        for partition in table.partitions {
            let name = partition.quotedName
            require(
                partition.isLogged, "The WAL omits \(name)", fix: "ALTER TABLE \(name) SET LOGGED")
            let missing = table.requiredIdentity(for: mapping).subtracting(partition.identity)
            let problem = "The replica identity lacks \(sqlList(missing))"
            if table.barredFromIdentity.isEmpty {
                require(missing.isEmpty, problem, fix: "ALTER TABLE \(name) REPLICA IDENTITY FULL")
            } else {
                require(missing.isEmpty, "\(problem); \(Self.indexAdvice)")
            }
        }
    }

    private mutating func checkPublication() {
        let name = catalog.quotedPublication
        guard !table.isInPublication else {
            let columns = settings.selection(from: table).map(\.name)
            return require(
                table.partitions.allSatisfy { $0.published.isSuperset(of: columns) },
                "The publication \(name) omits rows, columns or operations, "
                    + "or sets publish_via_partition_root; use another")
        }
        // PostgreSQL 18 fails updates if a published replica identity has a generated column.
        let generated = table.barredFromIdentity
        let isSafe = table.partitions.allSatisfy {
            generated.isEmpty || (!$0.identity.isEmpty && $0.identity.isDisjoint(with: generated))
        }
        guard isSafe else {
            return require(
                false, "Publishing the table would fail its updates; \(Self.indexAdvice)")
        }
        let isPublicationMissing = catalog.ownsPublication == nil
        setup =
            isPublicationMissing
            ? "CREATE PUBLICATION \(name) FOR TABLE \(table.reference)"
            : "ALTER PUBLICATION \(name) ADD TABLE \(table.reference)"
        if table.isPartitioned, !table.uniqueIndexes.contains(where: \.isPrimary) {
            return require(
                false, "Add a primary key, or give every future partition a replica identity",
                fix: setup)
        }
        let isAllowed = table.isOwned && (catalog.ownsPublication ?? catalog.mayCreate)
        let isManagedByBridge = settings.publication == nil
        require(isManagedByBridge && isAllowed, "Publish the table", fix: setup)
    }
}

/// What a database administrator has to change, in order.
package struct UnmetRequirements: Error, CustomStringConvertible {
    typealias Problem = (text: String, fix: String?)

    let problems: [Problem]

    package var description: String {
        let more = problems.count > 1 ? " (meshbridge check lists \(problems.count - 1) more)" : ""
        return problems.prefix(1).flatMap { [$0.text, $0.fix] }.compactMap(\.self).joined(
            separator: ": ") + more
    }

    /// Lines of SQL, with each problem as a comment.
    package var script: [String] {
        problems.flatMap { ["-- \($0.text).", $0.fix.map { "\($0);" }] }.compactMap(\.self)
    }
}
