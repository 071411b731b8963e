// SPDX-License-Identifier: Apache-2.0

/// The events that the membership protocol counts. The raw values appear in metrics. A *presence*
/// is a node's signed announcement of its own state, and a *vouch* is its signed statement of
/// whether it can reach a member of another site.
package enum MembershipEvent: String, CaseIterable, Sendable {
    /// Gossip accused a member from which this node had just received traffic.
    case accusationUnfounded = "membership_accusation_unfounded"
    /// An accusation of this node did not concern its current alive announcement.
    case accusedOfThePast = "membership_accused_of_the_past"
    /// An ack matched no pending probe.
    case ackUnasked = "membership_ack_unasked"
    /// A relayed ack was ignored, because its target has not proved that it is alive.
    case ackUnproved = "membership_ack_unproved"
    /// A member that only relays can reach was asked to prove that it is alive.
    case challenged = "membership_challenged"
    case datagramMalformed = "membership_datagram_malformed"
    case datagramNotAuthentic = "membership_datagram_not_authentic"
    case datagramReplayed = "membership_datagram_replayed"
    case datagramUnknownKey = "membership_datagram_unknown_key"
    /// Two nodes have the same short ID.
    case nameCollision = "membership_name_collision"
    /// This process was not scheduled for several seconds.
    case paused = "membership_paused"
    /// A ping was addressed to another node.
    case pingAstray = "membership_ping_astray"
    case presenceForged = "membership_presence_forged"
    case refuteOverLimit = "membership_refute_over_limit"
    case refuted = "membership_refuted"
    /// This node could not relay a probe.
    case requestRefused = "membership_request_refused"
    case rumourOld = "membership_rumour_old"
    case rumourOverLimit = "membership_rumour_over_limit"
    case rumourRevoked = "membership_rumour_revoked"
    case rumourUnknown = "membership_rumour_unknown"
    /// This node overrode an announcement by another process with its key.
    case superseded = "membership_superseded"
    case vouchForged = "membership_vouch_forged"

    init(_ refusal: DatagramKeys.Refusal) {
        self =
            switch refusal {
            case .malformed: .datagramMalformed
            case .unknownKey: .datagramUnknownKey
            case .notAuthentic: .datagramNotAuthentic
            case .replayed: .datagramReplayed
            }
    }
}
