// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshReplication

/// The events that the engine counts, mostly dropped, refused or late messages.
///
/// The raw values are released metric names, in which a "holding" is an acknowledgement, a "want" a
/// request for one, and a "deposit" an escrowed key. `OverLimit` means that a queue or quota was
/// full. A "stream" is a range of commits queued for a peer, and "rights" are a server's allowance
/// to decrement a bounded counter. "Prune" and "graft" are Plumtree's operations.
package enum EngineEvent: String, CaseIterable, Sendable {
    /// A write timed out before enough replicas had acknowledged it. `ackMet` is the opposite.
    case ackLate = "ack_late"
    case ackMet = "ack_met"
    case ackOverLimit = "ack_over_limit"
    /// A commit's author was still unknown after the peer had sent that author's certificate.
    case authorStillUnknown = "certificate_in_vain"
    case certificateOverLimit = "certificate_over_limit"
    case beaconPortRefused = "beacon_port_refused"
    case certificateRefused = "certificate_refused"
    case certificateUnasked = "certificate_unasked"
    case commitsDuplicate = "commits_duplicate"
    case commitsGap = "commits_gap"
    case commitsMalformed = "commits_malformed"
    case commitsOverCredit = "commits_over_credit"
    case commitsPushed = "commits_pushed"
    /// A peer's request to keep its storage key in escrow was refused.
    case escrowRefused = "deposit_refused"
    /// A peer confirmed the escrow of a key that this server does not use.
    case escrowReceiptUnsolicited = "deposit_unasked"
    case ackForged = "holding_forged"
    /// An acknowledgement named a different commit than this server has.
    case ackCommitMismatch = "holding_other"
    case ackUnsolicited = "holding_unasked"
    /// An acknowledgement was signed by an unknown or revoked server.
    case ackSignerUnknown = "holding_unknown"
    case keyReturned = "key_handed"
    /// An escrowed key was requested from outside the LAN, without an operator's permission.
    case keyRequestOutsideLAN = "key_wanted_from_afar"
    case keyRequestsOverLimit = "key_wanted_over_limit"
    case linkClosed = "link_closed"
    case linkDuplicate = "link_duplicate"
    case linkGrafted = "link_grafted"
    case linkNotApproved = "link_not_approved"
    case linkOverLimit = "link_over_limit"
    /// A site was redirected to other central servers.
    case linkReferred = "link_referred"
    case linkRevoked = "link_revoked"
    /// A peer was rejected because another node had already used its enrolment ticket.
    case linkTicketUsed = "link_ticket_used"
    /// A log was paused because its next commit lacks a dependency.
    case logPaused = "log_waits"
    /// The table of each log's highest seen sequence number was full.
    case seenLogsOverLimit = "logs_heard_over_limit"
    case pausedLogsOverLimit = "logs_held_over_limit"
    /// One author had too many commits that lost a fork, so one was not forwarded.
    case losingCommitsOverLimit = "losers_over_limit"
    /// A gossiped address was outside the networks that may be dialled.
    case gossipedAddressRefused = "told_outside_networks"
    case memberAway = "member_away"
    case memberRevoked = "member_revoked"
    /// A message arrived after its link had closed, or was unexpected during enrolment.
    case messageLate = "message_late"
    case messageMalformed = "message_malformed"
    case messageUnknown = "message_unknown"
    case pongUnasked = "pong_unasked"
    /// A peer had announced too many commits that had not arrived yet.
    case announcementsOverLimit = "promise_over_limit"
    case pruneRefused = "prune_refused"
    case pushOverLimit = "push_over_limit"
    case rightsOverLimit = "rights_over_limit"
    case rightsRefused = "rights_refused"
    case reportForged = "report_forged"
    case reportMalformed = "report_malformed"
    case reportOld = "report_old"
    case reportOverLimit = "report_over_limit"
    /// A health report came from an unknown or revoked server.
    case reportUnknown = "report_unknown"
    case revocationOverLimit = "revocation_over_limit"
    case scopesOverLimit = "scopes_over_limit"
    /// A peer sent too many changes of the mesh secret.
    case secretOverLimit = "secret_over_limit"
    case rumoursMalformed = "rumours_malformed"
    case streamNotGranted = "stream_not_granted"
    case streamOverLimit = "stream_over_limit"
    case syncDigestBytes = "sync_digest_bytes"
    /// Anti-entropy proved both ends in sync.
    case syncEqual = "sync_equal"
    case syncFailed = "sync_failed"
    /// Anti-entropy rounds ended without bringing both ends in sync.
    case syncFruitless = "sync_fruitless"
    /// An anti-entropy message belonged to no round in progress.
    case syncLate = "sync_late"
    case syncRecordBytes = "sync_record_bytes"
    case syncRecordsReceived = "sync_records_received"
    case syncRecordsSent = "sync_records_sent"
    case syncRefused = "sync_refused"
    /// A run of rounds moved commits.
    case syncRepaired = "sync_repaired"
    case syncUnanswered = "sync_unanswered"
    case ticketUsedTwice = "ticket_used_twice"
    /// A tunnel was closed because it exceeded its window or its queue.
    case tunnelOverLimit = "tunnel_over_limit"
    /// This server could not or would not carry another site's link.
    case tunnelRefused = "tunnel_refused"
    case approvalsOverLimit = "waiting_over_limit"
    case ackRequestsOverLimit = "want_over_limit"
    /// A request for an acknowledgement was not permitted, or could not be relayed.
    case ackRequestRefused = "want_refused"
}

package struct EngineCounters: Sendable, Equatable {
    private var events = Counters<EngineEvent>()
    private var refusals = Counters<Refusal>()

    package init() {}

    package subscript(event: EngineEvent) -> UInt64 { events[event] }

    package subscript(refused refusal: Refusal) -> UInt64 { refusals[refusal] }

    package static let zeros = Counters<EngineEvent>.zeros.merging(
        Refusal.allCases.map { ("refused_" + $0.rawValue, 0) }
    ) { $1 }

    /// The counts above zero, by metric name.
    package var named: [String: UInt64] {
        let refused = refusals.byName.map { ("refused_" + $0.key, $0.value) }
        return events.byName.merging(refused) { $1 }
    }

    mutating func add(_ event: EngineEvent, _ count: UInt64 = 1) { events.add(event, count) }

    mutating func add(refused refusal: Refusal) { refusals.add(refusal) }
}
