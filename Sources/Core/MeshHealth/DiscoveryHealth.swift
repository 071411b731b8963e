// SPDX-License-Identifier: Apache-2.0

internal import MeshDiscovery

/// What multicast discovery has sent, heard and rejected on one server.
package struct DiscoveryFacts: Sendable {
    /// One interface, for one address family.
    package struct Interface: Sendable {
        let name: String
        package var beaconsSent: UInt64 = 0
        /// Why beacons cannot be sent or received.
        package var error: String?
        /// Time since the last beacon of another server, or else since discovery started.
        package var silence = Duration.zero
        /// The servers that are linked over this interface.
        package var linked: [String] = []

        package init(_ name: String) { self.name = name }
    }

    /// How long an interface with linked neighbours may hear no beacon.
    private static let silenceMax = Duration.seconds(45)

    package var isEnabled = true
    /// The interfaces in use; nil before discovery has started.
    package var interfaces: [Interface]?
    /// Configured interfaces that are not up.
    package var missingInterfaces: [String] = []
    /// Hosts whose beacons or connections were rejected.
    package var rejected: [(host: String, cause: String, reason: String, count: UInt64)] = []
    package var addresses: [AddressFacts] = []

    package init() {}

    /// What keeps the server named `server` from finding its neighbours.
    package func issues(of server: String) -> [HealthIssue] {
        var issues = missingInterfaces.map { HealthIssue(.interfaceMissing, $0) }
        if !isEnabled {
            issues.append(HealthIssue(.multicastDisabled, server))
        } else if interfaces?.isEmpty == true {
            issues.append(HealthIssue(.noInterface, server))
        }
        // An interface is listed once for each address family.
        for issue in (interfaces ?? []).flatMap(Self.issues) where !issues.contains(issue) {
            issues.append(issue)
        }
        for (host, cause, reason, count) in rejected {
            issues.append(
                HealthIssue(
                    .hostRejected, host,
                    with: [.cause: .text(cause), .reason: .text(reason), .count: .count(count)]))
        }
        for address in addresses where address.source == .beacon && address.failuresInARow >= 2 {
            let reason: HealthIssue.Value? = address.lastFailure.map { .text($0.reason) }
            let name: HealthIssue.Value? = address.nodeName.map { .text($0) }
            issues.append(
                HealthIssue(
                    .beaconUnreachable, address.address, with: [.reason: reason, .servers: name]))
        }
        return issues
    }

    private static func issues(on interface: Interface) -> [HealthIssue] {
        // A fault of this host explains any silence, so the network is not blamed.
        if let error = interface.error {
            return [HealthIssue(.beaconSendFailed, interface.name, with: [.reason: .text(error)])]
        }
        guard interface.beaconsSent >= 4, interface.silence > silenceMax, !interface.linked.isEmpty
        else { return [] }
        let names = interface.linked.sorted().joined(separator: ", ")
        return [HealthIssue(.multicastBlocked, interface.name, with: [.servers: .text(names)])]
    }
}
