// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Gives the same `SharedDatabase` to all sources that reach one database as one user, however
/// their URLs spell it.
actor SharedDatabases {
    /// The settings with which a source connects.
    private typealias Endpoint = [String?]

    private var endpoints: [String: Endpoint] = [:]
    private var databases: [Endpoint: SharedDatabase] = [:]
    private var attempts: [Endpoint: Task<SharedDatabase, any Error>] = [:]

    func configure(_ sources: [SourceSettings]) {
        endpoints = [:]
        for source in sources {
            guard case .postgres(let settings) = source.target else { continue }
            endpoints[source.name] = settings.endpoint
        }
        databases = databases.filter { endpoints.values.contains($0.key) }
    }

    func database(for settings: PostgresSourceSettings, identity: BridgeIdentity, mesh: MeshSession)
        async throws -> SharedDatabase
    {
        let endpoint: Endpoint = settings.endpoint
        if let known = connected(endpoint) { return known }
        if let attempt = attempts[endpoint] { return try await attempt.value }
        let attempt = Task {
            defer { attempts[endpoint] = nil }
            let new = SharedDatabase(identity: identity, mesh: mesh, registry: self)
            let instance: DatabaseInstance = try await new.connect(settings)
            let database: SharedDatabase = databases.values.first { $0.instance == instance } ?? new
            databases[endpoint] = database
            return database
        }
        attempts[endpoint] = attempt
        return try await attempt.value
    }

    /// The sources that connect with the same settings.
    func sources(like settings: PostgresSourceSettings) -> Set<String> {
        Set(endpoints.filter { $0.value == settings.endpoint }.keys)
    }

    /// The sources that are not connected to another database.
    func possibleSources(of database: SharedDatabase) -> Set<String> {
        Set(endpoints.filter { connected($0.value) ?? database === database }.keys)
    }

    private func connected(_ endpoint: Endpoint) -> SharedDatabase? {
        databases[endpoint].flatMap { $0.instance == nil ? nil : $0 }
    }
}

/// Identifies a user's access to a database of a running server.
struct DatabaseInstance: Decodable, Equatable, Sendable {
    /// The server's start time. Unlike the system identifier, it differs between cloned servers.
    let started: String
    let database: String
    let user: String

    init(of connection: PostgresConnection) throws {
        self = try connection.decode(
            """
            SELECT json_build_object('started', pg_postmaster_start_time(),
              'database', current_database(), 'user', session_user)
            """)
    }

    func slot(of identity: BridgeIdentity) -> String {
        ReplicationNames.sharedSlot(identity: identity, database: database, user: user)
    }
}
