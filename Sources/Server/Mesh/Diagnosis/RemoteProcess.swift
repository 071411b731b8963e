// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import MeshAPI
internal import MeshReplication
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Lets the centre read a server's stored log and restart it.
package struct RemoteProcess: Sendable {
    /// What `meshd` provides. A program that embeds a node has none of it.
    struct Host: Sendable {
        let log: ProcessLog
        let checkSettings: @Sendable () async -> Bool
        var isRestartRequested: Bool = false
    }

    /// A stolen central server must not be able to keep a shop restarting.
    private static let restartInterval: Duration = .seconds(600)
    /// Escaping for JSON can double the size of the lines.
    private static let pageBytes: Int = 28 << 10

    private let fleet: FleetService
    private var host: Host? { fleet.inquiryState.host.withLock { $0 } }
    private var ticket: Ticket { fleet.writer.reader.fleetConfig.certificate.ticket }

    package init(_ fleet: FleetService) { self.fleet = fleet }

    package func log(of server: String, _ query: LogQuery) async throws -> RemoteInquiries.Reply {
        let inquiry: Inquiry = try Inquiry(.logPage, arguments: query)
        return try await fleet.inquiries.ask(inquiry, of: try await fleet.certificate(of: server))
    }

    package func restart(_ server: String) async throws -> RemoteInquiries.Reply {
        let inquiry: Inquiry = Inquiry(number: .random(in: .min ... .max), .restart, subject: "")
        let target: Certificate = try await fleet.certificate(of: server)
        // A separate task withdraws an unanswered request even if the client has disconnected.
        return try await Task(executorPreference: fleet.writer.reader.readers) {
            try await fleet.inquiries.ask(inquiry, of: target)
        }.value
    }

    /// - Parameter checkSettings: returns whether the next start would succeed.
    package func serve(
        _ log: ProcessLog, checkSettings: @escaping @Sendable () async -> Bool
    ) {
        fleet.inquiryState.host.withLock { $0 = Host(log: log, checkSettings: checkSettings) }
    }

    package var isRestartRequested: Bool { host?.isRestartRequested == true }

    var lastExit: ExitView? { host?.log.lastExit }

    func page(_ query: LogQuery) throws -> LogLinesView {
        if let host { return host.log.page(query, of: ticket.node, bytesMax: Self.pageBytes) }
        guard query == LogQuery() else { throw embedded }
        var bytesLeft: Int = Self.pageBytes
        let tail: @Sendable () -> [String] = fleet.inquiryState.logTail.withLock { $0 }
        let lines: ArraySlice<String> = Array(tail().reversed()).prefix { line in
            bytesLeft -= line.utf8.count
            return bytesLeft >= 0
        }
        return LogLinesView(node: ticket.node, lines: lines.reversed())
    }

    /// Returns the response to a request for a restart, or throws the refusal.
    func admitRestart() async throws -> [String: Int] {
        guard let host else { throw embedded }
        let wait: Duration = Self.restartInterval - fleet.sources.clock.uptime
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
        fleet.inquiryState.host.withLock { $0?.isRestartRequested = true }
        Task {
            // The response should leave before the connections close.
            try await Task.sleep(for: .seconds(1))
            fleet.turns.requestRestart()
        }
    }

    private var embedded: MeshError {
        MeshError(
            .notImplemented,
            "\(ticket.fullName) is embedded in another program, so it has no stored log and cannot restart"
        )
    }
}
