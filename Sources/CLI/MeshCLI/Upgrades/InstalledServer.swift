// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshClient
import MeshContent
import MeshCore
import MeshIdentity
import MeshTrust

/// The packaged service as the installer sees it. It may say when to install, but never what.
struct InstalledServer {
    private static let unit: String = "holdfast.service"

    private let client: NodeClient = NodeClient(
        .socket(Target.installedData + "/admin.sock"), timeout: .seconds(30))

    /// Sends a request as the service's user, who could have linked the socket to one of root's.
    func request<Value>(_ body: (NodeClient) async throws -> Value) async throws -> Value {
        try await asOwner(of: Target.installedData) { try await body(client) }
    }

    @discardableResult
    func report(_ installation: Installation?) async throws -> UpgradeOffer {
        var reason: String? = installation?.reason
        if let installation, installation.phase == .installed {
            reason = installation.remark(on: try await issues())
        }
        return try await checkIn(
            installation?.reportedPhase ?? .received, of: installation?.release, reason: reason)
    }

    /// Without a phase, the server keeps the previous report.
    @discardableResult
    func checkIn(
        _ phase: Installation.Phase? = nil, of release: String? = nil, reason: String? = nil
    ) async throws -> UpgradeOffer {
        let report = UpgradeReport(release: release, phase: phase?.rawValue, reason: reason)
        return try await request { try await $0.checkIn(report) }
    }

    /// Returns the pinned root document, after following the rotations that its keys have signed.
    func root(upTo version: UInt32) async throws -> RootDocument {
        let pinned: RootDocument = try InstallerDirectory.trust.root()
        guard version > pinned.version || !pinned.hasAllowlist else { return pinned }
        let view: RootView = try await request { try await $0.root() }
        guard view.isWhole else { return pinned }
        let offered = try RootDocument(bundle: Hex.decode(view.document) ?? [], of: pinned.meshID)
        return try InstallerDirectory.trust.adopt(offered) ? offered : pinned
    }

    /// Why the server would fail after a restart whatever the package; nil if nothing says so.
    func obstacle(to installation: Installation) async throws -> String? {
        try await request { client in
            if let reason = try await client.unreadiness() { return reason }
            let status: StatusView = try await client.status()
            if installation.isPostponed == true, status.centreReachable != true {
                return "waiting for the centre"
            }
            return status.issues?.first {
                $0.code == "settings_invalid" && $0.subject == "\(status.site)/\(status.node)"
            }?.message
        }
    }

    func reachesCentre() async throws -> Bool {
        try await request { try await $0.status().centreReachable == true }
    }

    /// The codes of the server's own health issues.
    func issues() async throws -> Set<String> { Set(try await ownIssues().map(\.code)) }

    func locksOutLocalProgram() async throws -> Bool {
        try await ownIssues().contains {
            $0.parameters["cause"]?.description == LoopbackWatch.cause
        }
    }

    private func ownIssues() async throws -> [IssueView] {
        let status: StatusView = try await request { try await $0.status() }
        let name: String = "\(status.site)/\(status.node)"
        return (status.issues ?? []).filter {
            $0.subject == name && StepVerdict.canBring(cause: $0.parameters["cause"]?.description)
        }
    }

    func restart(for installation: Installation) async throws -> Installation.Outcome {
        try HostCommand.attempt(["systemctl", "stop", Self.unit])
        // This also resets the count of restarts.
        try HostCommand.attempt(["systemctl", "reset-failed", Self.unit])
        try HostCommand.attempt(["systemctl", "start", "--no-block", Self.unit])
        var watch = StartWatch(
            needsCentre: installation.needsCentre, issuesBefore: installation.issuesBefore)
        let start: ContinuousClock.Instant = .now
        while true {
            try await Task.sleep(for: .seconds(2))
            let properties: [Substring] = try HostCommand.output([
                "systemctl", "show", "--property=ActiveState,NRestarts,Job", Self.unit,
            ]).split(separator: "\n")
            let restarts: Int? = properties.compactMap { Int($0.trimmingPrefix("NRestarts=")) }
                .first
            let isStopped: Bool =
                properties.contains("Job=")
                && properties.contains {
                    $0 == "ActiveState=failed" || $0 == "ActiveState=inactive"
                }
            let outcome: Installation.Outcome? = watch.observe(
                isStopped ? .stopped : await observe(installation), restarts: restarts ?? 0,
                after: .now - start)
            if let outcome { return outcome }
        }
    }

    private func observe(_ installation: Installation) async -> StartWatch.Observation {
        do {
            try await report(installation)
            if let reason = try await request({ try await $0.unreadiness() }) {
                return .unready(reason)
            }
            return .ready(reachesCentre: try await reachesCentre(), issues: try await issues())
        } catch {
            return .unready((error as? Problem)?.detail ?? "it does not respond")
        }
    }
}
