// SPDX-License-Identifier: Apache-2.0

package import MeshMembership

/// One problem with a server, an address, an interface or a scope. It contains no prose.
///
/// `Documentation/Reference/Issues.md` lists the codes with their parameters.
package struct HealthIssue: Hashable, Sendable {
    /// The kind of issue. Raw values are part of the API.
    package enum Code: String, CaseIterable, Sendable {
        // Replication.
        case unsent, behind
        case centreUnreachable = "centre_unreachable"
        case noPeers = "no_peers"
        case seedSilent = "seed_silent"
        /// The server is unreachable, has just stopped responding, or has sent no recent report.
        case away, suspect, silent
        case syncPending = "sync_pending"
        case linkBlocked = "link_blocked"
        case neighbourUnreachable = "neighbour_unreachable"
        case notReady = "not_ready"
        case issuesOmitted = "issues_omitted"
        /// The site's last server was revoked.
        case siteVacant = "site_vacant"
        /// Some of the site's rights to decrement bounded counters cannot be used.
        case stockStranded = "stock_stranded"
        case incident
        // Clients.
        case urlFailing = "url_failing"
        case requestsRefused = "requests_refused"
        case requestsSlow = "requests_slow"
        case restarting
        case tokenExpiring = "token_expiring"
        case settingsInvalid = "settings_invalid"
        case settingsNotApplied = "settings_not_applied"
        // Content.
        case contentBehind = "content_behind"
        case contentFailed = "content_failed"
        // Storage and host.
        case diskFull = "disk_full"
        case diskLow = "disk_low"
        case diskStalled = "disk_stalled"
        case diskReadOnly = "disk_read_only"
        case noDescriptors = "no_descriptors"
        case damaged
        case databaseRebuilt = "database_rebuilt"
        /// The file of local, unreplicated state is corrupt. `damaged` means corrupt records.
        case localStateCorrupt = "notes_corrupt"
        case expiryFailed = "expiry_failed"
        case fileMissing = "file_missing"
        case standbyMissing = "standby_missing"
        case backupOverdue = "backup_overdue"
        case clockWrong = "clock_wrong"
        case certificateExpiring = "certificate_expiring"
        case certificateExpired = "certificate_expired"
        case versionIncompatible = "version_incompatible"
        /// A server has reported a code that this release does not know.
        case unknownTrouble = "unknown_trouble"
        // Identity.
        /// A `locked` server lacks its storage key, and a `copied` one has a running clone.
        case revoked, locked, replaced, copied, forked
        case approvalPending = "approval_pending"
        case keyNotEscrowed = "key_not_escrowed"
        case ticketReused = "ticket_reused"
        case rootSplit = "root_split"
        case changeConflict = "change_conflict"
        // Connectors.
        case connectorStopped = "connector_stopped"
        case connectorSilent = "connector_silent"
        case connectorPaused = "connector_paused"
        case connectorFailing = "connector_failing"
        case connectorStandby = "connector_standby"
        case connectorDuplicate = "connector_duplicate"
        case connectorGap = "connector_gap"
        case connectorWarning = "connector_warning"
        case connectorDeadLetters = "connector_dead_letters"
        case connectorUnreadable = "connector_unreadable"
        // Discovery.
        case multicastDisabled = "multicast_disabled"
        case multicastBlocked = "multicast_blocked"
        case noInterface = "no_interface"
        case interfaceMissing = "interface_missing"
        case beaconSendFailed = "beacon_send_failed"
        case beaconUnreachable = "beacon_unreachable"
        case hostRejected = "host_rejected"
        // Only as the result of a diagnosis.
        case inSync = "in_sync"
        case relayed, left
        case notObserved = "not_observed"
        case dialFailed = "dial_failed"
        case notDialled = "not_dialled"
        case noGrant = "no_grant"
        case noReplica = "no_replica"
        case policyUnknown = "policy_unknown"
    }

    /// The name of a parameter. Raw values are part of the API.
    package enum Parameter: String, CaseIterable, Sendable {
        case address, cause, count, fingerprint, first, free, path, rate, reason, second, seconds
        case servers, total, active, channel, port, release, namespace
        case percent, token
    }

    package enum Value: Hashable, Sendable {
        case text(String)
        case number(Int64)

        package static func count(_ value: some BinaryInteger) -> Value {
            .number(Int64(clamping: value))
        }

        package static func seconds(_ value: Duration) -> Value {
            .number(value.components.seconds)
        }
    }

    /// The `cause` of `away` when no server of the site responds.
    package static let siteOffline: String = "site_offline"

    package let code: Code
    /// What it is about. A server is named `SITE/NAME`.
    package let subject: String
    package var parameters: [Parameter: Value]

    package init(_ code: Code, _ subject: String, with parameters: [Parameter: Value?] = [:]) {
        (self.code, self.subject) = (code, subject)
        self.parameters = parameters.compactMapValues { $0 }
    }

    init(_ code: Code, _ subject: String, records: PendingRecords) {
        self.init(
            code, subject, with: [.count: .count(records.count), .seconds: .seconds(records.age)])
    }

    package func text(_ name: Parameter) -> String? {
        if case .text(let text) = parameters[name] { text } else { nil }
    }

    package func number(_ name: Parameter) -> Int64? {
        if case .number(let number) = parameters[name] { number } else { nil }
    }
}

extension ServerReport.HealthCode {
    /// The issue code; nil for a health code that only a later release knows.
    package var code: HealthIssue.Code? {
        switch self {
        case .diskFull: .diskFull
        case .diskLow: .diskLow
        case .clockWrong: .clockWrong
        case .corrupt: .damaged
        case .copied: .copied
        case .seedSilent: .seedSilent
        case .unsent: .unsent
        case .behind: .behind
        case .diskStalled: .diskStalled
        case .diskReadOnly: .diskReadOnly
        case .certificateExpiring: .certificateExpiring
        case .certificateExpired: .certificateExpired
        case .linkBlocked: .linkBlocked
        case .expiryFailed: .expiryFailed
        case .fileMissing: .fileMissing
        case .noDescriptors: .noDescriptors
        default: nil
        }
    }

    /// The name in the API and in metrics.
    package var name: String { code?.rawValue ?? "trouble_\(rawValue)" }
}
