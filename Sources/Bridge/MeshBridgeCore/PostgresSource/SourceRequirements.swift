// SPDX-License-Identifier: Apache-2.0

/// Decides whether a source can follow its table without losing a change.
package struct SourceRequirements {
    /// Advised SQL gives up rather than let others queue behind its request for a lock. The limit
    /// exceeds the default `deadlock_timeout`, after which autovacuum gives way.
    private static let lockTimeout: String = "SET lock_timeout = '2s'"
    private static let generatedRemedy: String =
        "use REPLICA IDENTITY USING INDEX, without generated columns"

    private let catalog: SourceCatalog
    private let settings: PostgresSourceSettings
    private(set) var problems: [UnmetRequirements.Problem] = []

    package let table: SourceTable
    /// The statement that adds the table to the publication, or nil if it is there already.
    package private(set) var setup: String?

    /// - Throws: `UnmetRequirements`, or `BridgeError` if the settings do not fit the table.
    package init(_ catalog: SourceCatalog, settings: PostgresSourceSettings, mapping: Mapping)
        throws
    {
        try self.init(catalog, settings: settings, mapping: mapping, identities: [:])
        guard problems.isEmpty else { throw UnmetRequirements(problems: problems) }
    }

    /// Collects the problems instead of throwing them.
    ///
    /// - Parameter identities: the columns that other sources need in each partition's identity.
    init(
        _ catalog: SourceCatalog, settings: PostgresSourceSettings, mapping: Mapping,
        identities: [UInt32: Set<String>]
    ) throws {
        guard let table = catalog.table else {
            throw BridgeError(
                "the database \(catalog.quotedDatabase) has no table \(settings.topic)")
        }
        self.catalog = catalog
        self.settings = settings
        self.table = table
        try requireColumns(at: mapping.paths)
        checkServer()
        checkPrivileges()
        checkUniqueness(mapping)
        let required: Set<String> = table.requiredIdentity(for: mapping)
        for partition in table.partitions {
            require(
                partition.isLogged,
                "The WAL omits \(partition.quotedName); make it LOGGED while nothing uses it")
            guard !required.isSubset(of: partition.identity) else { continue }
            widenIdentity(of: partition, by: required.union(identities[partition.id] ?? []))
        }
        checkPublication()
    }

    /// The publications because of which PostgreSQL already refuses the application's updates.
    var failingUpdates: [UnmetRequirements.Problem] {
        table.partitions.flatMap { partition -> [UnmetRequirements.Problem] in
            guard let identity = catalog.identities[partition.quotedName] else { return [] }
            let generated: Set<String> = partition.identity.intersection(table.barredFromIdentity)
            if !partition.published.isEmpty, !generated.isSubset(of: partition.published) {
                let text: String = "Updates of \(table.quotedName) fail; \(Self.generatedRemedy)"
                return [UnmetRequirements.Problem(text: text)]
            }
            return identity.publications
                .filter { !$0.permits(partition.identity, isFull: identity.isFull) }
                .map {
                    UnmetRequirements.Problem(
                        text: "Updates of \(table.quotedName) fail: the publication "
                            + "\($0.quotedName) needs a replica identity that is an index within "
                            + "any column list, and covers any row filter")
                }
        }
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
        if !isMet { problems.append(UnmetRequirements.Problem(text: problem, fix: fix)) }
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

    private mutating func checkUniqueness(_ mapping: Mapping) {
        // A partial index counts only if the mapping, too, selects a subset of the rows.
        let isUnique = table.uniqueIndexes.contains {
            $0.columns.isSubset(of: mapping.addressFields)
                && (!$0.isPartial || !mapping.conditionFields.isEmpty)
        }
        require(
            isUnique,
            "Two rows could share a record; change the key or, if the application allows it, add a "
                + "unique index on \(table.quotedName) (\(sqlList(mapping.addressFields)))")
    }

    /// The advice keeps the present columns, by which other consumers may find their rows.
    private mutating func widenIdentity(of partition: SourceTable.Partition, by needed: Set<String>)
    {
        let name: String = partition.quotedName
        let problem =
            "The replica identity lacks \(sqlList(needed.subtracting(partition.identity)))"
        guard let identity = catalog.identities[name] else { return require(false, problem) }
        let columns: Set<String> = needed.union(partition.identity)
        if let clause = identity.clause(covering: columns, barred: table.barredFromIdentity) {
            let fix = "\(Self.lockTimeout); ALTER TABLE \(name) REPLICA IDENTITY \(clause)"
            return require(false, problem, fix: fix)
        }
        require(
            false,
            "\(problem), and FULL would fail the updates of \(table.quotedName). It needs "
                + identity.remedy(covering: columns, sqlList: sqlList(columns)))
    }

    private mutating func checkPublication() {
        let name: String = catalog.quotedPublication
        guard !table.isInPublication else {
            let columns = settings.selection(from: table).map(\.name)
            return require(
                table.partitions.allSatisfy { $0.published.isSuperset(of: columns) },
                "The publication \(name) omits rows, columns or operations, "
                    + "or sets publish_via_partition_root; use another")
        }
        if let danger = dangerOfPublishing { return require(false, danger) }
        let isMissing: Bool = catalog.ownsPublication == nil
        let isManagedByBridge: Bool = settings.publication == nil
        let statement: String =
            isMissing && isManagedByBridge
            ? "CREATE PUBLICATION \(name) FOR TABLE \(table.reference)"
            : "ALTER PUBLICATION \(name) ADD TABLE \(table.reference)"
        setup = statement
        if isManagedByBridge, table.isOwned, catalog.ownsPublication ?? catalog.mayCreate { return }
        // psql carries on after a failed fix, and would then publish a table without an identity.
        guard table.partitions.allSatisfy({ $0.isLogged && !$0.identity.isEmpty }) else {
            return require(false, "Run the check again afterwards, to publish the remaining tables")
        }
        // Several sources may name this publication, so its creation is a fix of its own.
        require(
            !isMissing || isManagedByBridge, "Publish the table", fix: "CREATE PUBLICATION \(name)")
        require(false, "Publish the table", fix: "\(Self.lockTimeout); \(statement)")
    }

    private var dangerOfPublishing: String? {
        let name: String = catalog.quotedPublication
        if table.partitions.contains(where: {
            !$0.identity.isDisjoint(with: table.barredFromIdentity)
        }) {
            return "Publishing \(table.quotedName) would fail its updates; \(Self.generatedRemedy)"
        }
        if table.isPartitioned, !table.uniqueIndexes.contains(where: \.isPrimary) {
            return "Add a primary key to \(table.quotedName), or give every future partition a "
                + "replica identity and add the table to the publication \(name) yourself"
        }
        // A subscriber stops at the first change to a table that it lacks.
        if settings.publication != nil, catalog.ownsPublication != nil, catalog.hasSubscribers {
            return "Another consumer may read the publication \(name); name a new one, or add the "
                + "missing tables yourself"
        }
        return nil
    }
}
