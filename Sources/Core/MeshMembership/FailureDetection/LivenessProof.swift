// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Limits how long indirect acks alone keep a member alive.
///
/// A lying relay could keep a failed gateway alive. So a member that only relays can reach is
/// challenged, through one of them, for a new presence: a liveness statement that only it can sign.
struct LivenessProof: Sendable {
    /// Whether an indirect ack counts. It still does with `needsChallenge`.
    enum Trust { case valid, needsChallenge, expired }

    /// When the member last sent traffic to this node, or a new presence of it arrived.
    private(set) var latest: Instant?
    private var challenged: Instant?

    mutating func record(_ now: Instant) { latest = now }

    mutating func recordChallenge(_ now: Instant) { challenged = now }

    /// Discounts a time in which this process did not run.
    mutating func shift(by gap: Duration) {
        latest = latest?.advanced(by: gap)
        challenged = challenged?.advanced(by: gap)
    }

    func trust(_ now: Instant, _ tuning: MembershipTuning) -> Trust {
        guard let latest else { return .expired }
        guard now.since(latest) > tuning.relayTrust else { return .valid }
        guard let challenged, challenged > latest else { return .needsChallenge }
        return now.since(challenged) <= tuning.proofTimeout ? .valid : .expired
    }
}
