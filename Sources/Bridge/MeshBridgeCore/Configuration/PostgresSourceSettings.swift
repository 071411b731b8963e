// SPDX-License-Identifier: Apache-2.0

/// The settings of a source that mirrors a PostgreSQL table into records, by logical replication.
package struct PostgresSourceSettings: Sendable {
    /// A libpq connection URI.
    package let url: String
    package let credentials: Credentials
    package let schema: String
    package let table: String
    /// The columns to mirror. An empty list selects all of them.
    let columns: [String]
    /// A publication that the operator maintains.
    let publication: String?
    package let walWarningBytes: UInt64
    /// A hash of the settings that affect the mirrored records.
    let version: String

    init(_ section: inout Section) throws {
        url = try section.required("url", parse: PostgresSettings.url)
        credentials = try Credentials(&section)
        schema = try section.required("schema", default: "public", parse: Self.name)
        table = try section.required("table", parse: Self.name)
        columns = try section.list("columns")
        publication = try section.optional("publication", parse: Self.name)
        walWarningBytes =
            UInt64(try section.integer("wal_warning_mib", in: 1...1 << 24, default: 1024)) << 20
        _ = try section.text("snapshot")  // An operator edits this label to change `version`.
        version = section.fingerprint(ignoring: [
            "url", "username", "password_file", "ca_file", "cert_file", "key_file", "ack",
            "concurrency", "wal_warning_mib",
        ])
    }

    private static func name(_ text: String) throws -> String {
        guard text.utf8.count <= 63 else { throw BridgeError("is longer than 63 bytes") }
        return text
    }

    package var topic: String { "\(schema).\(table)" }

    func selection(from table: SourceTable) -> [SourceTable.Column] {
        table.columns.filter { columns.isEmpty || columns.contains($0.name) }
    }

    /// Throws unless the mapping gives each row its own record.
    func validate(_ mapping: Mapping, in section: Section) throws {
        guard mapping.operation == .put else {
            throw section.failure("operation", "must be put, because the records mirror a table")
        }
        guard !section.names.contains("id") else {
            throw section.failure("id", "does not apply to rows")
        }
        for variable in mapping.addressVariables {
            switch variable {
            case .json, .valueField, .topic, .level: continue
            default: throw section.failure(nil, "a row has no {\(variable)}; use {json.COLUMN}")
            }
        }
        guard !mapping.addressFields.isEmpty else {
            throw section.failure("key", "must contain a column, as {json.COLUMN}")
        }
        if !columns.isEmpty, let missing = mapping.routingFields.subtracting(columns).min() {
            throw section.failure("columns", "must include '\(missing)', which the mapping uses")
        }
    }
}

/// The names of a source's objects in PostgreSQL.
package struct ReplicationNames: Sendable {
    package let publication: String

    package init(_ settings: PostgresSourceSettings, identity: BridgeIdentity, source: String) {
        publication = settings.publication ?? String(Self.stem(identity.bridge, source).prefix(63))
    }

    /// The slot of all sources that reach `database` as `user`.
    package static func sharedSlot(identity: BridgeIdentity, database: String, user: String)
        -> String
    {
        let fields: [String] = [identity.meshID, identity.site, identity.bridge, database, user]
        return slotPrefix(of: identity) + Fingerprint.of(fields).prefix(12)
    }

    package static func slotPrefix(of identity: BridgeIdentity) -> String {
        String(stem(identity.bridge, "").prefix(51))
    }

    /// The slot that a source had to itself up to 0.3.0. Its advisory lock still has this name.
    package static func slot(of source: String, identity: BridgeIdentity) -> String {
        // The name fits PostgreSQL's 63 bytes, and ends in the client name's 12-digit hash.
        "\(stem(identity.bridge, source).prefix(50))_\(identity.clientName(of: source).suffix(12))"
    }

    private static func stem(_ bridge: String, _ source: String) -> String {
        String("meshbridge_\(bridge)_\(source)".lowercased().map { $0 == "-" ? "_" : $0 })
    }
}

extension SourceSettings {
    /// Whether the sink would store this source's records in the table that they came from.
    func formsTableLoop(with sink: SinkSettings) -> Bool {
        guard case .postgres(let input) = target, case .postgres(let output) = sink.target,
            let namespace = mapping.namespace.constant
        else { return false }
        func database(_ url: String) -> Substring? {
            url.drop { $0 != "/" }.dropFirst(2).split(separator: "@", maxSplits: 1).last
        }
        return sink.filter.namespaces.contains(namespace)
            && database(input.url) == database(output.url)
            && input.schema == output.schema && input.table == output.table(for: namespace)
    }
}

extension Mapping {
    /// The columns that decide whether a row is mirrored, and into which record.
    var routingFields: Set<String> { addressFields.union(conditionFields) }
}
