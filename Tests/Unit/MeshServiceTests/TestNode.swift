// SPDX-License-Identifier: Apache-2.0

import Logging
@testable import Mesh
import MeshAPI
import MeshCore
import MeshCrypto
import MeshEngine
import MeshReplication
import MeshRuntime
import MeshSQLite
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// The real server `hq/centre`, alone in its mesh, running in this process on a `ManualClock`.
final class TestNode {
    /// `ClientMonitor`, `IssueReporter`, `Housekeeper` and `GrowthMonitor` sleep between passes.
    private static let periodicJobs = 4

    let mesh: TestMesh
    private(set) var clock: ManualClock
    private(set) var node: MeshNode
    private var tasks: [Task<Void, any Error>] = []

    var tokens: TokenRegistry { node.trust.tokens }

    private init() throws {
        mesh = try TestMesh()
        clock = ManualClock()
        let key = TestMesh.key(5, 5)
        let ticket = Ticket(
            key: key.publicKey.id, serial: [UInt8](repeating: 1, count: 16), site: "hq",
            node: "centre", isCentral: true, groups: [], grants: Grant.central)
        let directory = mesh.directory + "/data"
        _ = try DataDirectory(directory).join(
            TicketFile(
                root: mesh.root, enrol: mesh.enrol, secrets: MeshSecrets(mesh.secret),
                ticketSeed: key.seed, ticket: ticket, seeds: []))
        node = try Self.open(directory, on: clock)
    }

    /// - Parameter obstacle: why the server would not start with declared settings, if so.
    static func run(
        obstacle: @escaping @Sendable () -> SettingsFailure? = { nil },
        _ body: (TestNode) async throws -> Void
    ) async throws {
        let server = try TestNode()
        do {
            try await server.start(SettingsLaunch(), obstacle: obstacle)
            try await body(server)
        } catch {
            try await server.stop()
            throw error
        }
        try await server.stop()
    }

    /// Waits until the server asks for a restart, and replaces it as `meshd` does.
    @discardableResult
    func restartWhenAsked() async throws -> SettingsLaunch {
        try await eventually("the server asks for a restart") { node.needsRestart }
        let launch = try #require(node.nextLaunch)
        try await stop()
        clock = ManualClock(wallMilliseconds: clock.wallMilliseconds)
        node = try Self.open(node.configuration.dataDirectory, on: clock)
        try await start(launch) { nil }
        return launch
    }

    /// Runs a further periodic job until the server stops.
    func addJob(_ job: @escaping @Sendable () async -> Void) async throws {
        let jobs = clock.sleepingJobs
        tasks.append(Task { await job() })
        try await eventually("the job sleeps") { clock.sleepingJobs > jobs }
    }

    /// Moves the time in one step. Each job that falls due has made one pass when this returns.
    func advance(by step: Duration) async throws {
        try #require(!node.needsRestart)
        let jobs = clock.sleepingJobs
        try await clock.advance(by: step)
        try await eventually("the jobs sleep again") {
            // A probe that spans several steps would look like a stalled disk.
            let isProbing = node.disk.monitor.watch.runningProbe != nil
            return node.needsRestart || (clock.sleepingJobs >= jobs && !isProbing)
        }
    }

    /// Lets the polls make several passes. One of them must be busy, as during a turn.
    func poll() async throws {
        let polls = clock.polls
        try await eventually("the polls have run") { node.needsRestart || clock.polls > polls + 8 }
    }

    /// Waits for a condition while the server's time stands still.
    func eventually(
        _ what: Comment, sourceLocation: SourceLocation = #_sourceLocation,
        _ condition: () async throws -> Bool
    ) async throws {
        for _ in 0..<30_000 {
            if try await condition() { return }
            clock.wakePolls()
            try await Task.sleep(for: .milliseconds(2))
        }
        try #require(try await condition(), what, sourceLocation: sourceLocation)
    }

    /// The wall time after a delay, in milliseconds since 1970.
    func time(in delay: Duration) -> UInt64 {
        UInt64(Int64(clock.wallMilliseconds) + delay.nanoseconds / 1_000_000)
    }

    func createToken(_ name: String, _ allow: String..., lasting lifetime: Duration? = nil)
        async throws -> String
    {
        let wanted = TokenView(name: name, allow: allow, expiresMs: lifetime.map(time(in:)))
        return try #require(try await tokens.create(wanted, for: nil).secret)
    }

    func issues() async throws -> [MeshStatus.Issue] { try await node.fleet.status().issues }

    func issueCodes() async throws -> [String] { try await issues().map(\.code) }

    private static func open(_ directory: String, on clock: ManualClock) throws -> MeshNode {
        var configuration = MeshConfiguration(dataDirectory: directory)
        configuration.listenHost = "127.0.0.1"
        configuration.listenPort = 0
        configuration.discovery = false
        configuration.allowVolatile = true
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        return try MeshNode(
            configuration, backend: SQLiteBackend(), key: nil, logger: logger, clock: clock)
    }

    private func start(
        _ launch: SettingsLaunch, obstacle: @escaping @Sendable () -> SettingsFailure?
    ) async throws {
        let saved = try SavedSettings(in: node.configuration.directory)
        let program = Program(launch: launch, saved: saved, check: obstacle)
        tasks.append(Task { [node] in try await node.run(host: program) { _ in } })
        try await eventually("the jobs sleep, and the next tick is scheduled") {
            clock.sleepingJobs >= Self.periodicJobs && clock.nextTimer ?? .days(1) < .seconds(1)
        }
    }

    private func stop() async throws {
        for task in tasks { task.cancel() }
        while let task = tasks.popLast() { try await task.value }
    }
}

/// The program around the node, which has no settings of its own.
private struct Program: SettingsHost {
    let launch: SettingsLaunch
    let saved: SavedSettings
    let check: @Sendable () -> SettingsFailure?
    let local: [SettingsView.Entry] = []
    let defaults: [String: String] = [:]
    let isListening = true

    func obstacle(to values: [String: String]) async -> SettingsFailure? { check() }
}
