// SPDX-License-Identifier: Apache-2.0

package import MeshEngine
internal import MeshMembership

/// An aspect of a server's health that is assessed separately. Raw values are part of the API.
package enum HealthCheck: String, CaseIterable, Sendable {
    case link, records, content, clock, certificate, identity, disk, version, backup
}

/// The result of a check or of a server. Raw values are part of the API.
package enum HealthState: String, Sendable {
    case ok, unknown, issues

    init(_ findings: some Collection<HealthIssue>) {
        let isCertain = findings.contains { $0.code.kind != .uncertainty }
        self = findings.isEmpty ? .ok : isCertain ? .issues : .unknown
    }
}

package struct ServerHealth: Sendable {
    /// The server's state, lag and last report, as corrected by the health rules.
    package let status: ObservedServer
    /// The likely root cause comes first.
    package let issues: [HealthIssue]
    /// The state of the server's content channels; empty if the assessing server cannot see them.
    package let channels: [ChannelHealth]
    let checksWithoutEvidence: Set<HealthCheck>

    package var state: HealthState { HealthState(issues) }

    /// Whether the state is `unknown` only because the server has just appeared, which is normal.
    var awaitsFirstEvidence: Bool {
        guard status.state == .alive, let uptime: Duration = status.inStateFor else {
            return false
        }
        return state == .unknown && uptime < PendingRecords.stallThreshold
    }

    /// The state of one check; nil if it does not apply to this server.
    package subscript(check: HealthCheck) -> HealthState? {
        let checkState = HealthState(issues.filter { $0.code.check == check })
        guard checkState == .ok else { return checkState }
        if check == .content, channels.isEmpty { return nil }
        if check == .certificate, status.report?.certificateExpiry == nil { return nil }
        if check == .backup, status.report?.isBackupOverdue == nil { return nil }
        return checksWithoutEvidence.contains(check) ? .unknown : .ok
    }
}

extension HealthIssue.Code {
    /// What an issue says about its server, the most urgent first.
    enum Kind: Comparable {
        /// The server does not serve at all.
        case outage
        case fault
        /// Records or releases do not arrive, usually because of an outage or a fault.
        case stall
        /// There is no evidence either way.
        case uncertainty
        /// Everything works, but on a fallback.
        case warning
    }

    var isIncompatibility: Bool { self == .versionIncompatible || self == .rootSplit }

    var stopsWrites: Bool { self == .diskFull || self == .diskStalled || self == .diskReadOnly }
}
