// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// What the centre can ask of the program that runs this node: its log, its settings and a restart.
package final class HostProcess: Sendable {
    /// What `meshd` provides. A program that embeds a node has none of it.
    private struct Host: Sendable {
        let log: ProcessLog
        let checkSettings: @Sendable () async -> Bool
        var isRestartRequested: Bool = false
    }

    /// A stolen central server must not be able to keep a shop restarting.
    private static let restartInterval: Duration = .seconds(600)
    /// Escaping for JSON can double the size of the lines.
    private static let pageBytes: Int = 28 << 10

    private let store: StoreReader
    private let clock: any NodeClock
    private let turns: SiteTurns
    private let daemon: Mutex<Host?> = Mutex(nil)
    private let logTail: Mutex<@Sendable () -> [String]> = Mutex({ [] })
    /// Nil in an embedded node, whose program chooses its settings.
    private let shownSettings: Mutex<SettingsView?> = Mutex(nil)
    private var host: Host? { daemon.withLock { $0 } }
    private var ticket: Ticket { store.fleetConfig.certificate.ticket }

    init(store: StoreReader, clock: any NodeClock, turns: SiteTurns) {
        self.store = store
        self.clock = clock
        self.turns = turns
    }

    package func serveLogs(from tail: @escaping @Sendable () -> [String]) {
        logTail.withLock { $0 = tail }
    }

    /// - Parameter checkSettings: returns whether the next start would succeed.
    package func serve(
        _ log: ProcessLog, checkSettings: @escaping @Sendable () async -> Bool
    ) {
        daemon.withLock { $0 = Host(log: log, checkSettings: checkSettings) }
    }

    package var isRestartRequested: Bool { host?.isRestartRequested == true }

    var lastExit: ExitView? { host?.log.lastExit }

    func show(_ settings: SettingsView) { shownSettings.withLock { $0 = settings } }

    func settings() throws -> SettingsView {
        guard let view: SettingsView = shownSettings.withLock({ $0 }) else {
            throw MeshError(
                .badSubject, "this server is embedded in a program that chooses its settings")
        }
        return view
    }

    func page(_ query: LogQuery) throws -> LogLinesView {
        if let host { return host.log.page(query, of: ticket.node, bytesMax: Self.pageBytes) }
        guard query == LogQuery() else { throw embedded }
        var bytesLeft: Int = Self.pageBytes
        let tail: @Sendable () -> [String] = logTail.withLock { $0 }
        let lines: ArraySlice<String> = Array(tail().reversed()).prefix { line in
            bytesLeft -= line.utf8.count
            return bytesLeft >= 0
        }
        return LogLinesView(node: ticket.node, lines: lines.reversed())
    }

    /// Returns the response to a request for a restart, or throws the refusal.
    func admitRestart() async throws -> [String: Int] {
        guard let host else { throw embedded }
        let wait: Duration = Self.restartInterval - clock.uptime
        if lastExit?.reason == ExitReason.restart.rawValue, wait > .zero {
            // Clients would retry a 429 for a minute.
            throw MeshError(
                .preconditionFailed,
                "\(ticket.fullName) was restarted less than ten minutes ago; try again in \(wait.components.seconds + 1) s"
            )
        }
        guard await host.checkSettings() else {
            throw MeshError(
                .preconditionFailed,
                "\(ticket.fullName) keeps running, because it would not start again (run: meshctl ask \(ticket.fullName) logs)"
            )
        }
        return ["v": meshAPIVersion]
    }

    /// Call this once the response is stored, or the next process would find the request again.
    func beginRestart() {
        daemon.withLock { $0?.isRestartRequested = true }
        Task { [turns, clock] in
            // The response should leave before the connections close.
            try await clock.sleep(for: .seconds(1))
            turns.requestRestart()
        }
    }

    private var embedded: MeshError {
        MeshError(
            .notImplemented,
            "\(ticket.fullName) is embedded in another program, so it has no stored log and cannot restart"
        )
    }
}
