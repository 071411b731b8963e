// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Reads the catalogs for a `SourceAudit`, through one connection at a time.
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
            do {
                try read(login, identity: identity, into: &subjects)
                _ = try ReplicationConnection(login.first.settings)
            } catch {
                for source in login.sources { failures[source.name] = error }
            }
        }
        let audit = SourceAudit(
            sources.compactMap { subjects[$0.name] }, identity: isIdentified ? identity : nil)
        // The audit's failure wins, because it says how to permit a refused replication connection.
        return (failures.merging(audit.failures) { $1 }, audit.warnings)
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
