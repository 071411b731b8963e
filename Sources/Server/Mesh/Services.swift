// SPDX-License-Identifier: Apache-2.0

internal import MeshIdentity
internal import MeshStore
internal import MeshTrust

extension MeshNode {
    /// Reads and writes records.
    public var records: RecordService { RecordService(node: self) }

    /// Follows the changes of records.
    public var changes: ChangeService { ChangeService(node: self) }

    /// Finds records by their content.
    public var queries: QueryService { QueryService(node: self) }

    /// Reports the health of this node and of the servers that it knows.
    public var fleet: FleetService { FleetService(node: self) }

    /// Lists, defines and exports namespaces.
    package var namespaces: Namespaces { Namespaces(node: self) }

    /// Tokens, enrolment, revocation and the root document.
    package var trust: TrustService { TrustService(node: self) }

    /// Backups of this node.
    package var backups: BackupService { BackupService(node: self) }

    /// Published files: serving, rollouts and publishing.
    package var content: ContentService { ContentService(lane: contentLane) }

    /// The addresses at which applications reach the servers of this site.
    package var siteDirectory: SiteDirectory { SiteDirectory(node: self) }

    /// The name of the mesh.
    package var meshName: String { store.identity.root.name }

    /// The threads on which service calls may wait for the database.
    package var readers: any TaskExecutor { store.readers }

    /// Runs service calls from memory alone, as an event loop must.
    ///
    /// - Parameter calls: must have no side effects, because they may be repeated.
    /// - Returns: nil if the calls need the database. Repeat them on `readers`.
    package func withoutBlocking<Value>(_ calls: () throws -> Value) throws -> Value? {
        try CacheOnly.attempt(calls)
    }

    /// Runs service calls for an embedding program, on the threads that may block.
    func onReaders<Value: Sendable>(
        _ calls: @escaping @Sendable () async throws -> Value
    ) async throws(MeshError) -> Value {
        do { return try await Task(executorPreference: readers) { try await calls() }.value } catch
        {
            throw MeshError(error)
        }
    }
}
