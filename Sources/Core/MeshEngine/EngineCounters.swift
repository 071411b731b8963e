// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshReplication

/// The events that the engine counts, mostly dropped, refused or late messages.
///
/// The raw values are released metric names, so some cases keep older words:
///
/// - `want` is an acknowledgement request, and `holding` is the acknowledgement.
/// - `deposit` is a storage key sent for escrow, which is later requested (`keyWanted`) and
///   released (`keyHanded`).
/// - `promise` is a Plumtree announcement, and `losers` are the losing commits of forks.
/// - `told` and `rumours` refer to gossip, `held` means paused, and `unasked` means unsolicited.
package enum EngineEvent: String, CaseIterable, Sendable {
    case ackLate = "ack_late"
    case ackMet = "ack_met"
    case ackOverLimit = "ack_over_limit"
    case certificateInVain = "certificate_in_vain"
    case certificateOverLimit = "certificate_over_limit"
    case beaconPortRefused = "beacon_port_refused"
    case certificateRefused = "certificate_refused"
    case certificateUnasked = "certificate_unasked"
    case commitsDuplicate = "commits_duplicate"
    case commitsGap = "commits_gap"
    case commitsMalformed = "commits_malformed"
    case commitsOverCredit = "commits_over_credit"
    case commitsPushed = "commits_pushed"
    case depositRefused = "deposit_refused"
    case depositUnasked = "deposit_unasked"
    case holdingForged = "holding_forged"
    case holdingOther = "holding_other"
    case holdingUnasked = "holding_unasked"
    case holdingUnknown = "holding_unknown"
    case keyHanded = "key_handed"
    case keyWantedFromAfar = "key_wanted_from_afar"
    case keyWantedOverLimit = "key_wanted_over_limit"
    case linkClosed = "link_closed"
    case linkDuplicate = "link_duplicate"
    case linkGrafted = "link_grafted"
    case linkNotApproved = "link_not_approved"
    case linkOverLimit = "link_over_limit"
    case linkReferred = "link_referred"
    case linkRevoked = "link_revoked"
    case linkTicketUsed = "link_ticket_used"
    case logWaits = "log_waits"
    case logsHeardOverLimit = "logs_heard_over_limit"
    case logsHeldOverLimit = "logs_held_over_limit"
    case losersOverLimit = "losers_over_limit"
    case toldOutside = "told_outside_networks"
    case memberAway = "member_away"
    case memberRevoked = "member_revoked"
    case messageLate = "message_late"
    case messageMalformed = "message_malformed"
    case messageUnknown = "message_unknown"
    case pongUnasked = "pong_unasked"
    case promiseOverLimit = "promise_over_limit"
    case pruneRefused = "prune_refused"
    case pushOverLimit = "push_over_limit"
    case rightsOverLimit = "rights_over_limit"
    case rightsRefused = "rights_refused"
    case reportForged = "report_forged"
    case reportMalformed = "report_malformed"
    case reportOld = "report_old"
    case reportOverLimit = "report_over_limit"
    case reportUnknown = "report_unknown"
    case revocationOverLimit = "revocation_over_limit"
    case scopesOverLimit = "scopes_over_limit"
    case secretOverLimit = "secret_over_limit"
    case rumoursMalformed = "rumours_malformed"
    case streamNotGranted = "stream_not_granted"
    case streamOverLimit = "stream_over_limit"
    case syncFailed = "sync_failed"
    case syncFruitless = "sync_fruitless"
    case syncLate = "sync_late"
    case syncRefused = "sync_refused"
    case syncUnanswered = "sync_unanswered"
    case ticketUsedTwice = "ticket_used_twice"
    case waitingOverLimit = "waiting_over_limit"
    case wantOverLimit = "want_over_limit"
    case wantRefused = "want_refused"
}

/// The engine's event counts, for metrics.
package struct EngineCounters: Sendable, Equatable {
    private var events = Counters<EngineEvent>()
    private var refusals = Counters<Refusal>()

    package init() {}

    package subscript(event: EngineEvent) -> UInt64 { events[event] }

    /// The number of commit messages that were refused for this reason.
    package subscript(refused refusal: Refusal) -> UInt64 { refusals[refusal] }

    /// Every metric name, with a count of zero.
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
