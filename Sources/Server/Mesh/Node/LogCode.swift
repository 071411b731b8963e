// SPDX-License-Identifier: Apache-2.0

package import Logging
internal import MeshEngine

/// The stable code of a log message, whose wording may change. It also determines the level.
///
/// `Logs.md` lists the codes. In their names, "not kept" means that saving to disk failed.
package enum LogCode: String, CaseIterable, Sendable {
    // Links and members.
    case linkUp = "link_up"
    case linkEnded = "link_ended"
    case connectionFailed = "connection_failed"
    case dialFailed = "dial_failed"
    case peerOutdated = "peer_outdated"
    case rootSplit = "root_split"
    case addressCacheFailed = "address_cache_failed"
    case keepAliveShortened = "keepalive_shortened"
    case seedWrong = "seed_wrong"
    case fleetChanged = "fleet_changed"
    case fleetNotSaved = "fleet_not_saved"
    case memberChanged = "member_changed"
    case gatewayBypassed = "gateway_bypassed"
    case gatewayRestored = "gateway_restored"
    case clockCorrected = "clock_corrected"
    /// This server has acquired the site's floating IP address, or has given it up.
    case addressTaken = "address_taken"
    case addressGiven = "address_given"
    case addressFailed = "address_failed"

    // Keys, enrolment and revocation.
    case rootChanged = "root_changed"
    case rootNotKept = "root_not_kept"
    case secretChanged = "secret_changed"
    case secretRefused = "secret_refused"
    case secretNotKept = "secret_not_kept"
    case approved
    case approvalRefused = "approval_refused"
    case approvalNotKept = "approval_not_kept"
    case approvalWanted = "approval_wanted"
    case revoked
    case ticketUsedTwice = "ticket_used_twice"
    case dataRejected = "data_rejected"
    case locked
    /// An escrowed storage key was sent to its owner.
    case keyReturned = "key_handed"
    case unlockCodeIssued = "unlock_code_issued"
    case unlockCodeUsed = "unlock_code_used"
    case keySlotNotKept = "key_slot_not_kept"

    // Storage.
    case syncRepaired = "sync_repaired"
    case retentionFailed = "retention_failed"
    case expiryFailed = "expiry_failed"
    case diskFailed = "disk_failed"
    case diskStalled = "disk_stalled"
    case diskReadOnly = "disk_read_only"
    case diskFull = "disk_full"
    case diskRecovered = "disk_recovered"
    case databaseCorrupt = "database_corrupt"
    case databaseRebuilt = "database_rebuilt"
    /// The database of local, unreplicated metadata is corrupt.
    case localStateCorrupt = "notes_corrupt"
    case writesLost = "writes_lost"
    case retryUnverified = "retry_unverified"
    case housekeepingFailed = "housekeeping_failed"
    case storeOperationFailed = "store_operation_failed"
    /// An author has signed two different commits with the same sequence number (a fork).
    case writtenTwice = "written_twice"
    case folderUnused = "folder_unused"
    case erasureDone = "erasure_done"
    case erasureDelayed = "erasure_delayed"
    case backupSent = "backup_sent"
    case backupFailed = "backup_failed"
    case bundleFailed = "bundle_failed"
    case databaseUnavailable = "database_unavailable"
    case databaseAvailable = "database_available"
    case leaseLost = "lease_lost"
    case standby
    case storeMissing = "store_missing"
    case storeRemoved = "store_removed"

    // Content.
    case contentUnreadable = "content_unreadable"
    case contentChanged = "content_changed"
    case contentRefused = "content_refused"
    case contentLinkClosed = "content_link_closed"
    case releaseComplete = "release_complete"
    case releaseActive = "release_active"
    case releaseEarly = "release_early"
    case releaseRemoved = "release_removed"
    case probeNotRun = "probe_not_run"
    case probeFailed = "probe_failed"

    // The HTTP API.
    case pagePortClosed = "page_port_closed"
    case announceFailed = "announce_failed"
    /// The TLS certificate is expiring, or cannot be read.
    case certificateEnds = "certificate_ends"
    case certificateUnread = "certificate_unread"
    case certificateRenewed = "certificate_renewed"
    case renewalIgnored = "renewal_ignored"
    case renewalFailed = "renewal_failed"
    case clientTimedOut = "client_timed_out"
    case operatorAction = "operator_action"

    // The process.
    case settingsRead = "settings_read"
    case settingsWrong = "settings_wrong"

    /// The subsystems whose log levels can be set separately.
    package enum Subsystem: String, CaseIterable, Sendable {
        case links, trust, records, content, http, program
    }

    package var subsystem: Subsystem {
        switch self {
        case .linkUp, .linkEnded, .connectionFailed, .dialFailed, .peerOutdated, .rootSplit,
            .addressCacheFailed, .keepAliveShortened, .seedWrong, .memberChanged, .gatewayBypassed,
            .gatewayRestored, .clockCorrected, .addressTaken, .addressGiven, .addressFailed:
            .links
        case .fleetChanged, .fleetNotSaved, .rootChanged, .rootNotKept, .secretChanged,
            .secretRefused, .secretNotKept, .approved, .approvalRefused, .approvalNotKept,
            .approvalWanted, .revoked, .ticketUsedTwice, .locked, .keyReturned, .unlockCodeIssued,
            .unlockCodeUsed, .keySlotNotKept, .dataRejected:
            .trust
        case .retentionFailed, .expiryFailed, .diskFailed, .diskStalled, .diskReadOnly, .diskFull,
            .diskRecovered, .databaseCorrupt, .databaseRebuilt, .localStateCorrupt, .writesLost,
            .retryUnverified, .housekeepingFailed, .storeOperationFailed, .writtenTwice,
            .folderUnused, .erasureDone, .erasureDelayed, .backupSent, .backupFailed, .bundleFailed,
            .databaseUnavailable, .databaseAvailable, .leaseLost, .standby, .storeMissing,
            .storeRemoved, .syncRepaired:
            .records
        case .contentUnreadable, .contentChanged, .contentRefused, .contentLinkClosed,
            .releaseComplete, .releaseActive, .releaseEarly, .releaseRemoved, .probeNotRun,
            .probeFailed:
            .content
        case .certificateEnds, .certificateUnread, .certificateRenewed, .renewalIgnored,
            .renewalFailed, .clientTimedOut, .operatorAction, .pagePortClosed, .announceFailed:
            .http
        case .settingsRead, .settingsWrong: .program
        }
    }

    package var level: Logger.Level {
        switch self {
        case .connectionFailed, .dialFailed, .secretRefused, .approvalRefused: .debug
        case .linkUp, .linkEnded, .memberChanged, .syncRepaired: .info
        case .keepAliveShortened, .fleetChanged, .gatewayRestored, .clockCorrected, .addressTaken,
            .addressGiven, .rootChanged, .secretChanged, .approved, .approvalWanted, .locked,
            .keyReturned, .unlockCodeIssued, .unlockCodeUsed, .diskRecovered, .erasureDone,
            .backupSent, .databaseAvailable, .standby, .storeRemoved, .releaseComplete,
            .releaseActive, .releaseRemoved, .certificateRenewed, .renewalIgnored, .clientTimedOut,
            .operatorAction, .settingsRead:
            .notice
        case .peerOutdated, .rootSplit, .addressCacheFailed, .gatewayBypassed, .ticketUsedTwice,
            .retentionFailed, .expiryFailed, .databaseRebuilt, .localStateCorrupt, .retryUnverified,
            .housekeepingFailed, .storeOperationFailed, .writtenTwice, .folderUnused,
            .erasureDelayed, .contentLinkClosed, .releaseEarly, .certificateEnds, .renewalFailed,
            .pagePortClosed, .announceFailed, .dataRejected:
            .warning
        case .seedWrong, .fleetNotSaved, .addressFailed, .rootNotKept, .secretNotKept,
            .approvalNotKept, .keySlotNotKept, .diskFull, .databaseCorrupt, .backupFailed,
            .bundleFailed,
            .databaseUnavailable, .leaseLost, .storeMissing, .contentUnreadable, .contentChanged,
            .contentRefused, .probeNotRun, .probeFailed, .certificateUnread, .settingsWrong:
            .error
        case .revoked, .diskFailed, .diskStalled, .diskReadOnly, .writesLost: .critical
        }
    }

    package static let metadataKey = "code"
}

extension Logger {
    package func log(
        _ code: LogCode, _ message: @autoclosure () -> Logger.Message,
        metadata: @autoclosure () -> Logger.Metadata = [:]
    ) {
        log(
            level: code.level, message(),
            metadata: metadata().merging([LogCode.metadataKey: "\(code.rawValue)"]) { $1 })
    }

    func log(_ code: LogCode, _ message: Logger.Message, error: any Error) {
        log(code, message, metadata: ["error": "\(error)"])
    }
}

extension Notice {
    var code: LogCode {
        switch self {
        case .linkEnded: .linkEnded
        case .fork: .writtenTwice
        case .repaired: .syncRepaired
        case .forgery: .dataRejected
        case .member: .memberChanged
        case .revoked: .revoked
        case .ticketUsedTwice: .ticketUsedTwice
        case .waitsForApproval: .approvalWanted
        case .keyReleased: .keyReturned
        case .gatewayBypassed: .gatewayBypassed
        case .gatewayRestored: .gatewayRestored
        case .keepAliveShortened: .keepAliveShortened
        }
    }
}
