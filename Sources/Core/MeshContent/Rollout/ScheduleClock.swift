// SPDX-License-Identifier: Apache-2.0

/// Chooses the time that scheduled releases follow, from this host's clock and its peers'.
///
/// Activating early does more harm than activating late, so in doubt the earlier clock is used. A
/// clock that shows a time before releases were signed is certainly wrong, and is ignored. All
/// times are seconds since 1970.
package struct ScheduleClock: Equatable, Sendable {
    /// What peers say about this host's clock. An offset is positive if they are ahead.
    package enum Evidence: Sendable {
        /// Peers may still answer.
        case pending
        case absent
        case agreement
        /// Some peers disagree, but they lack the authority to overrule this clock.
        case dispute(offset: Int64)
        /// The centre or a majority disagrees.
        case overruled(offset: Int64)
    }

    /// How far the centre can move a plausible clock forward, in case the centre is wrong.
    private static let leapMax: Int64 = 86_400
    /// How far a publisher's clock may be ahead.
    private static let signingSkew: Int64 = 3600

    /// The time by which releases are due.
    package private(set) var now: Int64
    /// Whether a scheduled release may be activated by `now`.
    package private(set) var mayActivate = true
    /// An upper bound on the true time; nil if the clocks are too unreliable to undo an activation.
    package private(set) var latestPossible: Int64?

    /// - Parameter signed: when the oldest and the newest known release were signed.
    package init(own: Int64, _ evidence: Evidence, signed: ClosedRange<Int64>?) {
        let oldest = (signed?.lowerBound ?? 0) - Self.signingSkew
        let newest = (signed?.upperBound ?? 0) - Self.signingSkew
        // Follow peers that are ahead, unless they lead a plausible clock by more than `leapMax`.
        // Follow peers that are behind, unless their time precedes every release.
        func choice(offset: Int64, leapMax: Int64) -> Int64 {
            let peers = own + offset
            let keepsOwn = offset > 0 ? offset > leapMax && own >= newest : peers < oldest
            return keepsOwn ? own : peers
        }
        now = own
        switch evidence {
        case .pending: mayActivate = false
        case .absent: latestPossible = own >= newest ? own : nil
        case .agreement: latestPossible = own
        case .dispute(let offset):
            now = choice(offset: offset, leapMax: 0)
            latestPossible = max(own, own + offset) >= newest ? max(own, own + offset) : nil
        case .overruled(let offset):
            now = choice(offset: offset, leapMax: Self.leapMax)
            latestPossible = max(now, own + offset)
        }
        if let bound = latestPossible, bound < oldest { latestPossible = nil }
    }
}
