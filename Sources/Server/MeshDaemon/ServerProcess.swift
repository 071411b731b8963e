// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Logging
import Mesh
import MeshClient
import MeshCrypto
import MeshHTTP
import MeshIdentity
import MeshProcess
import MeshRuntime
import MeshSQLite
import MeshSetup
import MeshStore
import MeshTrust
import UnixSignals

/// Runs one server in this process, from unlocking to shutdown or reload.
struct ServerProcess {
    /// With a terminal, SIGHUP means that the terminal closed and ends the process.
    static var isReloadable: Bool { isatty(STDIN_FILENO) == 0 }

    let source: SettingsSource
    let settings: Settings
    private let log: ProcessLog

    init(source: SettingsSource, settings: Settings) {
        self.source = source
        self.settings = settings
        log = ProcessLog(isJSON: settings.isJSONLog)
    }

    /// - Parameter ready: called once every port is open.
    func run(ready: @escaping @Sendable () -> Void = {}) async throws {
        let (levels, isJSON, journal) = (settings.logLevels, settings.isJSONLog, Journal())
        LoggingSystem.bootstrap { _ in
            LineLogHandler(
                logLevel: levels.lowest, levels: levels, isJSON: isJSON, journal: journal,
                stored: log)
        }
        defer { LogWriter.flush() }
        raiseFileLimit()
        // Install a provisional handler. PID 1 of a container ignores signals that have none, and a
        // server may wait here for its encryption key for days.
        ShutdownSignals.exitImmediately()
        if settings.mesh.directory.isJoined {
            log.open(
                dataDirectory: settings.mesh.dataDirectory,
                runtimeDirectory: settings.mesh.runtimeDirectory)
        }
        do { try await claimAndServe(ready: ready) } catch {
            log.recordExit(error: error)
            throw error
        }
    }

    private func claimAndServe(ready: @escaping @Sendable () -> Void) async throws {
        // Check the database first, because identity files in an old format give no useful error.
        try settings.mesh.directory.checkDatabase()
        let claim = ServerClaim(
            directory: settings.mesh.dataDirectory, ports: Listener.all(in: settings).map(\.port))
        defer { withExtendedLifetime(claim) {} }
        let inherited: Result<OpenSockets, any Error> = Result { try OpenSockets() }
        var key: UnlockedKey? = KeyHandover.take()
        let launch: SettingsLaunch?
        do {
            // An error may lead to a restart too, with other declared settings.
            defer {
                Self.closeSocketsOnExec(except: inherited)
                if let key { KeyHandover.store(key) }
            }
            launch = try await serve(key: &key, keeping: inherited, ready: ready)
        }
        if let launch { try Self.reexecute(with: launch) }
    }

    /// Raises the soft descriptor limit, usually 1,024, which links, clients and files share.
    private func raiseFileLimit() {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    }

    /// Completes the API's settings with the defaults that the mesh was created with.
    private func apiConfiguration() throws -> APIConfiguration {
        var api: APIConfiguration = settings.api
        let listeners: [Listener] = Listener.all(in: settings)
        try Sodium.start()
        // Opening the store explains a missing or corrupt root document, and ends the start.
        let root: RootDocument? = try? settings.mesh.directory.root()
        guard api.usesPagePort == nil, root?.hasSafeDefaults == true,
            let http: Listener = listeners.first(where: { $0.setting == "http.listen" })
        else { return api }
        // A default must not take a port that the settings give to another listener.
        let pages: Listener = http.on(port: Int(PagePort.of(apiPort: UInt16(clamping: http.port))))
        if !listeners.contains(where: pages.collides) { api.usesPagePort = true }
        return api
    }

    /// - Returns: how to start again; nil to exit.
    private func serve(
        key: inout UnlockedKey?, keeping inherited: Result<OpenSockets, any Error>,
        ready: @escaping @Sendable () -> Void
    ) async throws -> SettingsLaunch? {
        let logger = Logger(label: "mesh")
        let files = SettingsWatch(source: source, settings: settings)
        try settings.store.removeIfDeparted(settings.mesh, logger: logger)
        let configuration: APIConfiguration = try apiConfiguration()
        key = try await Unlocking.key(
            settings.mesh, known: key, logger: logger
        ) {
            report("locked; waiting for a server that holds the encryption key")
            ServiceManager.notifyWaiting("locked: waiting for the encryption key")
        } whileLocked: { lock in
            await LockedAPIServer(lock: lock, configuration: configuration, logger: logger).run()
        }
        ChecksumVFS.register()  // The query index is in SQLite, whatever the store is.
        let node = try await settings.store.open(
            settings.mesh, api: settings.api, key: key, logger: logger)
        let api = APIServer(node: node, configuration: configuration, logger: logger)
        node.process.serve(log) { [source] in await Self.mayRestart(with: source, logger) }
        let readiness = Readiness(expected: 1 + api.endpoints) {
            // A settings check that inherited a listener would block its port during a restart.
            Self.closeSocketsOnExec(except: inherited)
            log.recordReady()
            ready()
            report("ready")
            ServiceManager.notifyReady()
            ReloadSignal.raiseIfPostponed()
        }
        let declared = DeclaredSettings(
            source: source, given: settings.given, defaults: settings.defaults,
            readiness: readiness, logger: logger)
        let service = NodeService(
            node: node, api: api, settings: declared, readiness: readiness,
            shutdownSignals: try ShutdownSignals.listen())
        let watch = ServiceManager.watch {
            await node.control.pingEngine()
            return node.disk.stallDuration
        }
        var reloading: Task<Void, Never>?
        if Self.isReloadable {
            // The signal must be trapped before the server is ready and raises a postponed one.
            let signals = await UnixSignalsSequence(trapping: .sighup)
            reloading = Task { [source] in
                await Self.handleReloads(on: signals, of: node, logger, source)
            }
        }
        let checking: Task<Void, Never> = Task(executorPreference: node.disk.readers) {
            await files.run(reportingTo: node.clients)
        }
        defer {
            checking.cancel()
            watch.cancel()
            reloading?.cancel()
        }
        try await service.run()
        try settings.store.removeIfDeparted(settings.mesh, logger: logger)
        let isStopping: Bool = node.nextLaunch == nil || ShutdownSignals.wasReceived
        log.recordExit(isStopping ? .stop : node.process.isRestartRequested ? .restart : .reload)
        return node.nextLaunch
    }

    /// Restarts the node on each SIGHUP, unless the new settings are invalid.
    private static func handleReloads(
        on signals: UnixSignalsSequence, of node: MeshNode, _ logger: Logger,
        _ source: SettingsSource
    ) async {
        for await _ in signals {
            // A further check could outlive the restart, and probe the ports that it needs.
            guard !node.needsRestart else { continue }
            if await mayRestart(with: source, logger) { node.requestRestart() }
        }
    }

    private static func mayRestart(with source: SettingsSource, _ logger: Logger) async -> Bool {
        do {
            try await ReloadCheck.run(source)
            return true
        } catch is CancellationError {
            return false
        } catch {
            logger.log(
                .settingsWrong,
                "Reload failed because the settings are invalid; keeping the current settings: \(error)"
            )
            return false
        }
    }

    private static func closeSocketsOnExec(except inherited: Result<OpenSockets, any Error>) {
        do { try OpenSockets().closeOnExec(except: inherited.get()) } catch {
            report("warning: a connection may stay open across a restart: \(error)")
        }
    }

    /// Re-executes the program under the same process ID. That applies new settings, and drops all
    /// state that was validated with keys that have since been rotated.
    static func reexecute(with launch: SettingsLaunch) throws {
        // From here on, SIGTERM or SIGINT ends this process or stays pending until after the exec.
        ShutdownSignals.exitImmediately()
        ShutdownSignals.block()
        guard !ShutdownSignals.wasReceived else { return }
        // An exec resets a handled signal to its fatal default, but leaves an ignored one ignored.
        if isReloadable { signal(SIGHUP, SIG_IGN) }
        try LaunchHandover.store(launch)
        LogWriter.flush()
        let argv = CommandLine.arguments.map { strdup($0) } + [nil]
        execv("/proc/self/exe", argv)
        let reason = String(cString: strerror(errno))
        throw StoreError.unusable("cannot restart: \(reason)")
    }
}
