// SPDX-License-Identifier: Apache-2.0

import MeshClient

/// The state of a server or a site in the words of the web console.
struct HealthLabel {
    /// The label of each health check. The first that fails is shown, so causes precede effects.
    private static let faults: KeyValuePairs<String, String> = [
        "disk": "Disk fault", "identity": "Identity fault", "certificate": "Certificate",
        "clock": "Wrong clock", "version": "Version", "link": "Link fault",
        "content": "Content fault", "records": "Behind", "backup": "Backup due",
    ]
    /// The issues with which a server cannot serve its clients.
    private static let outages: Set<String> = [
        "disk_stalled", "disk_read_only", "no_descriptors", "certificate_expired", "revoked",
    ]
    private static let healthy: HealthLabel = HealthLabel("Healthy", .good)
    private static let lineDown: HealthLabel = HealthLabel("Line down", .warning)
    private static let unknown: HealthLabel = HealthLabel("Unknown", .warning)

    let text: String
    let style: Terminal.Style

    private init(_ text: String, _ style: Terminal.Style, for seconds: Double? = nil) {
        self.text = seconds.map { "\(text) \(Console.age(max(1, $0)))" } ?? text
        self.style = style
    }

    static func of(_ site: SiteView) -> HealthLabel {
        switch site.state {
        case .dark: HealthLabel("Offline", .bad, for: site.stateSeconds)
        case .partly: HealthLabel("Server down", .warning, for: site.stateSeconds)
        case .troubled where site.trouble.first?.code == "line_down": lineDown
        case .troubled: HealthLabel("Fault", .warning)
        case .behind: HealthLabel("Behind", .warning)
        case .well: healthy
        default: unknown
        }
    }

    static func of(_ peer: PeerView) -> HealthLabel {
        if peer.health?.issues.first?.code == "locked" { return HealthLabel("Locked", .bad) }
        return switch peer.state {
        case .away: HealthLabel("Unreachable", .bad, for: peer.stateSeconds)
        case .suspect: HealthLabel("No response", .warning)
        case .left: HealthLabel("Left", .faint)
        case .revoked: HealthLabel("Revoked", .faint)
        default: peer.isOnlyLinked ? HealthLabel("Linked", .good) : of(peer.health)
        }
    }

    static func of(_ health: HealthView?) -> HealthLabel {
        guard let health, health.state == .issues else {
            return health?.state == .ok ? healthy : unknown
        }
        let codes: Set<String> = Set(health.issues.map(\.code))
        if codes == ["line_down"] { return lineDown }
        if codes.contains("disk_full") { return HealthLabel("Disk full", .bad) }
        let style: Terminal.Style = codes.isDisjoint(with: outages) ? .warning : .bad
        let fault: (key: String, value: String)? = faults.first { health.checks[$0.key] == .issues }
        let isCutOff: Bool = fault?.key == "link" && codes.contains("centre_unreachable")
        return HealthLabel(isCutOff ? "No centre" : fault?.value ?? "Fault", style)
    }
}
