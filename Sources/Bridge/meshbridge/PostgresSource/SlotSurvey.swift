// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore

/// Looks for leftover slots on every host of the sources' URLs. It has its own thread and
/// connections, so a host that does not respond delays no source.
actor SlotSurvey {
    /// What was found through one URL, under the name of its first source.
    struct Report: Sendable {
        let source: String
        let warnings: [String]
        /// Only the status needs this, because the check fails for the same reason.
        let shortage: String?
        let failures: [String]
    }

    private typealias Response = (host: String, server: ServerCatalog)

    private static let interval: Duration = .seconds(15)

    private let executor: BlockingExecutor = BlockingExecutor("postgres-slots")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    private let logins: [SourceLogin]

    init(_ sources: [SourceSettings]) { logins = SourceLogin.all(in: sources) }

    /// Keeps the connectors' warnings current until it is cancelled.
    func watch(mesh: MeshSession, monitors: [Monitor]) async throws {
        var logged: Set<String> = []
        while !logins.isEmpty {
            // The connectors report it if the mesh is unreachable.
            if let identity = try? await mesh.identify() {
                let reports: [Report] = run(identity: identity, toleratesOtherBridges: true)
                try Task.checkCancellation()
                for monitor in monitors {
                    let report: Report? = reports.first { $0.source == monitor.name }
                    let summary: String? = LeftoverSlots.summary(of: report?.warnings ?? [])
                    monitor.setWarning("slots", summary ?? report?.shortage)
                    for failure in report?.failures ?? [] where !logged.contains(failure) {
                        Log.info(monitor.name, failure)
                    }
                }
                logged = Set(reports.flatMap(\.failures))
            }
            try await Task.sleep(for: Self.interval)
        }
    }

    /// - Parameter toleratesOtherBridges: whether to ignore their slots up to `wal_warning_mib`.
    func run(identity: BridgeIdentity, toleratesOtherBridges: Bool) -> [Report] {
        let visits: [(responses: [Response], failures: [String])] = logins.map { visit($0) }
        let rule = LeftoverSlots(
            identity: identity, sources: logins.flatMap(\.sources).map(\.name),
            servers: visits.map { $0.responses.map(\.server) })
        var seen: Set<String> = []
        return zip(logins.map(\.first), visits).map { source, visit in
            let tolerance: UInt64 = toleratesOtherBridges ? source.settings.walWarningBytes : 0
            let leftovers: [String] = visit.responses.filter { seen.insert($0.server.id).inserted }
                .flatMap { rule.warnings(on: $0.server, host: $0.host, tolerance: tolerance) }
            // If no host responds, the sources fail and say why.
            let failures: [String] = visit.responses.isEmpty ? [] : visit.failures
            return Report(
                source: source.name,
                warnings: LeftoverSlots.rivalry(among: visit.responses) + leftovers,
                shortage: visit.responses.compactMap { rule.shortage(on: $0.server, host: $0.host) }
                    .first, failures: failures)
        }
    }

    private func visit(_ login: SourceLogin) -> (responses: [Response], failures: [String]) {
        let settings: PostgresSourceSettings = login.first.settings
        var responses: [Response] = []
        var failures: [String] = []
        for host in PostgresHost.all(in: settings.url) where !Task.isCancelled {
            do {
                let connection = try PostgresConnection(
                    url: host.url, credentials: settings.credentials)
                try connection.run("SET statement_timeout = '10s'")
                responses.append((host.name, try connection.decode(ConsumerQuery.server)))
            } catch {
                failures.append("cannot look for slots on \(host.name): \(describe(error))")
            }
        }
        return (responses, failures)
    }
}
