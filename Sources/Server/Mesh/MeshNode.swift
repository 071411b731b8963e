// SPDX-License-Identifier: Apache-2.0

internal import MeshCrypto
package import MeshRuntime
package import MeshStore
package import MeshTrust
package import Logging

/// A server of the mesh, with real sockets, disk and clock.
///
/// Its services read and write the local store, and work as soon as the node is created. While
/// `run` is running, the node also replicates: one event loop feeds messages, timer ticks and the
/// store's results to the protocol engine, a deterministic state machine, and performs its effects.
/// Work that can block on the disk runs on other threads.
///
/// A node locks its directory until its only run ends. New keys or settings need a new node.
public final class MeshNode: Sendable {
    /// Reads and writes records.
    public let records: RecordService
    /// Reads and writes values of up to 64 MiB.
    public let files: FileService
    /// Follows the changes of records.
    public let changes: ChangeService
    /// Finds records by their content.
    public let queries: QueryService
    /// Reports the health of this node and of the servers that it knows.
    public let fleet: FleetService

    package let namespaces: Namespaces
    package let trust: TrustService
    package let backups: BackupService
    package let bundles: BundleService
    package let content: ContentService
    package let siteDirectory: SiteDirectory
    package let erasures: ErasureService
    package let shards: ShardService
    package let activity: ActivityService
    package let knownSites: KnownSites
    package let staleSites: StaleSiteMonitor
    package let disk: DiskAccess
    package let control: NodeControl
    let parts: NodeParts

    /// Opens the data directory of a joined node, with its records in `backend`.
    package init(
        _ configuration: MeshConfiguration, backend: some StorageBackend, key: UnlockedKey?,
        logger: Logger, clock: any NodeClock = SystemClock()
    ) throws {
        parts = try NodeParts(
            configuration, backend: backend, key: key, logger: logger, clock: clock)
        let (store, engine) = (parts.store, parts.engine)
        (fleet, shards, activity) = (parts.fleet, parts.shards, parts.activity)
        knownSites = KnownSites(store: store.reader, shards: shards, engine: engine)
        records = RecordService(
            writer: store.writer, writes: parts.runtime.writes, sites: knownSites)
        let fileWriter = FileWriter(
            writer: store.writer, records: records.writer, uploads: parts.uploads,
            directory: configuration.dataDirectory)
        files = FileService(writer: fileWriter, reader: records.reader, store: store.reader)
        changes = ChangeService(store: store.reader, hub: parts.changeHub, clock: clock)
        queries = QueryService(writer: store.writer, queryEngine: parts.queryEngine)
        namespaces = Namespaces(writer: store.writer, shards: shards, growth: parts.growth)
        trust = TrustService(
            tokens: TokenRegistry(writer: store.writer, clock: clock),
            pairings: PairingService(writer: store.writer, clock: clock),
            enrolments: EnrolmentService(store: store.reader, engine: engine, logger: parts.logger),
            revocations: RevocationRegistry(writer: store.writer),
            fleetChanges: FleetRegistry(writer: store.writer, sources: parts.sources),
            root: TrustRoot(identity: store.reader.identity, updater: parts.identity))
        backups = BackupService(
            storage: parts.storage, store: store.reader, configuration: configuration,
            logger: parts.logger, clock: clock)
        content = ContentService(queue: parts.content)
        bundles = BundleService(
            store: store.reader, runtime: parts.runtime, content: content, logger: parts.logger,
            clock: clock)
        siteDirectory = SiteDirectory(writer: store.writer, engine: engine)
        erasures = ErasureService(writer: store.writer, sources: parts.sources, shards: shards)
        staleSites = StaleSiteMonitor(sources: fleet.sources, shards: shards)
        disk = DiskAccess(store: store.reader, monitor: parts.disk)
        control = NodeControl(
            engine: engine, readiness: parts.readiness, departure: parts.departure)
    }

    /// Runs the node until the task is cancelled or the disk fails.
    ///
    /// - Parameter ready: called once links are accepted, with the port they are accepted on.
    public func run(ready: @escaping @Sendable (Int) async -> Void = { _ in }) async throws {
        try await NodeRunner(parts).run(ready: ready)
    }

    /// The key of this node's encrypted records, to pass on at a restart; nil without encryption.
    public var key: UnlockedKey? { parts.store.reader.cipher.map { UnlockedKey($0.key) } }

    /// Makes `run` return soon with `needsRestart` set, so that new settings can be applied.
    public func requestRestart() {
        parts.lifecycle.requestRestart()
        parts.logger.log(.settingsRead, "Reloaded the settings; restarting")
    }

    /// Whether the node is stopping, or has stopped, in order to restart, as after a key change.
    ///
    /// Its owner should then create a new node from the same directory.
    public var needsRestart: Bool { parts.lifecycle.needsRestart }

    /// Runs the node like `run(ready:)`, and applies the settings that an operator declares.
    package func run(host: some SettingsHost, ready: @escaping @Sendable (Int) async -> Void)
        async throws
    {
        let agent = SettingsAgent(
            host: host, writer: parts.store.writer, sources: fleet.sources,
            turns: parts.turns, process: parts.process,
            hub: parts.changeHub, lifecycle: parts.lifecycle, directory: configuration.directory,
            logger: parts.logger)
        try await NodeRunner(parts).run(settings: agent, ready: ready)
    }

    /// What the next process must know; nil unless the node `needsRestart`.
    package var nextLaunch: SettingsLaunch? { needsRestart ? parts.lifecycle.nextLaunch : nil }

    // MARK: For the HTTP API

    package var configuration: MeshConfiguration { parts.configuration }
    package var clock: any NodeClock { parts.clock }
    package var tlsDirectory: TLSDirectory {
        TLSDirectory(sources: parts.sources, writer: parts.store.writer)
    }
    package var clients: ClientMonitor { parts.clients }
    package var turns: SiteTurns { parts.turns }
    package var leases: SiteLeases { parts.leases }
    package var inquiries: RemoteInquiries { parts.inquiries }
    package var process: HostProcess { parts.process }
    package var meshName: String { parts.store.reader.identity.root.name }

    /// This node's certificate, with its current groups.
    package var certificate: Certificate { parts.store.reader.fleetConfig.certificate }

    package func count(_ event: NodeEvent) { parts.counters.count(event) }

    /// Creates a DNS-SD responder for this server's API.
    package func makeAdvertiser() -> ServiceAdvertiser {
        ServiceAdvertiser(
            own: certificate, interfaces: configuration.interfaces, clock: clock,
            logger: parts.logger)
    }
}
