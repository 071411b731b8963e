// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Reads the catalogs for a `SourceAudit`, and rehearses the sources that pass it.
actor PostgresCheck {
    private let executor: BlockingExecutor = BlockingExecutor("postgres-check")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    /// Returns the failures and warnings by source.
    func run(_ sources: [SourceSettings], identity: BridgeIdentity, isIdentified: Bool)
        -> (failures: [String: any Error], warnings: [String: String])
    {
        let logins: [SourceLogin] = SourceLogin.all(in: sources)
        var subjects: [String: SourceAudit.Subject] = [:]
        var failures: [String: any Error] = [:]
        for login in logins {
            do { try read(login, identity: identity, into: &subjects) } catch {
                for source in login.sources { failures[source.name] = error }
            }
        }
        let audit = SourceAudit(
            sources.compactMap { subjects[$0.name] }, identity: isIdentified ? identity : nil)
        failures.merge(audit.failures) { $1 }
        for login in logins {
            let ready: [SourceLogin.Source] = login.sources.filter { failures[$0.name] == nil }
            do { try rehearse(ready, identity: identity, failures: &failures) } catch {
                for source in ready { failures[source.name] = error }
            }
        }
        return (failures, audit.warnings)
    }

    /// Holds as many connections as a bridge does during a snapshot, so that any limit shows.
    private func rehearse(
        _ sources: [SourceLogin.Source], identity: BridgeIdentity,
        failures: inout [String: any Error]
    ) throws {
        guard let settings = sources.first?.settings else { return }
        let own = try PostgresConnection(queries: settings, lockTimeout: "2s")
        let session = try PostgresConnection(queries: settings, lockTimeout: "2s")
        let server: ServerCatalog = try own.decode(ConsumerQuery.server)
        // A running bridge holds this connection itself.
        let shared: PostgresConnection? =
            server.isInUse(by: identity) ? nil : try PostgresConnection(source: settings)
        let sender = try ReplicationConnection(settings)
        defer { withExtendedLifetime((shared, sender)) {} }
        _ = try sender.identifyServer()
        for source in sources {
            let names = ReplicationNames(source.settings, identity: identity, source: source.name)
            let database = SourceDatabase(
                connection: own, settings: source.settings, names: names, mapping: source.mapping)
            do { try TableSnapshot.rehearse(database, in: session) } catch {
                failures[source.name] = BridgeError("a snapshot cannot start: \(describe(error))")
            }
        }
    }

    private func read(
        _ login: SourceLogin, identity: BridgeIdentity,
        into subjects: inout [String: SourceAudit.Subject]
    ) throws {
        let connection = try PostgresConnection(queries: login.first.settings, lockTimeout: "2s")
        let server: ServerCatalog = try connection.decode(ConsumerQuery.server)
        var contents: [String: [PublishedTable]] = [:]
        for source in login.sources {
            let settings: PostgresSourceSettings = source.settings
            let name: String = ReplicationNames(settings, identity: identity, source: source.name)
                .publication
            let catalog: SourceCatalog = try connection.decode(
                CatalogQuery.source, text: settings.schema, settings.table, name)
            let published: [PublishedTable] =
                try contents[name] ?? connection.decode(ConsumerQuery.publishedTables, text: name)
            contents[name] = published
            subjects[source.name] = SourceAudit.Subject(
                source, server: server, catalog: catalog, published: published)
        }
    }
}
