// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The accusations against one member, and the timer of its suspicion.
struct Suspicion: Sendable {
    /// The state of the dial to a suspect that cannot be probed by datagram.
    enum Dial { case none, pending, timedOut }

    /// Whether a probe or a dial by this node itself has failed.
    private(set) var hasFailedProbe: Bool = false
    /// This node may be among them.
    private var accusers: Set<ShortID> = []
    private var started: Instant?
    private var dialled: Instant?

    /// - Returns: the value of `isNews` before the call.
    mutating func accuse(by accuser: ShortID, _ tuning: MembershipTuning) -> Bool {
        isNews(accuser, tuning) && accusers.insert(accuser).inserted
    }

    /// Whether an accuser is new, and could still shorten the timeout.
    func isNews(_ accuser: ShortID, _ tuning: MembershipTuning) -> Bool {
        !accusers.contains(accuser) && accusers.count <= tuning.accusers
    }

    var hasBegun: Bool { started != nil }

    mutating func begin(_ now: Instant) { started = now }

    mutating func recordFailedProbe() { hasFailedProbe = true }

    mutating func clearAccusers() { accusers = [] }

    func hasExpired(_ now: Instant, timeout: Duration) -> Bool {
        started.map { $0.advanced(by: timeout) <= now } ?? false
    }

    /// Discounts a time in which this process did not run.
    mutating func shift(by gap: Duration) {
        started = started?.advanced(by: gap)
        dialled = dialled?.advanced(by: gap)
    }

    /// The timeout falls logarithmically with independent confirmations (Lifeguard, §IV-B).
    ///
    /// - Parameters:
    ///   - scale: log₁₀ of the number of members.
    ///   - witnesses: the number of members that could confirm the suspicion.
    func timeout(scale: Double, witnesses: Int, _ tuning: MembershipTuning) -> Duration {
        let shortest: Duration = tuning.suspicion * max(1, scale)
        let longest: Duration = shortest * tuning.suspicionFactor
        let expected: Int = min(tuning.accusers, witnesses)
        guard expected > 0 else { return shortest }
        // These are log(c + 1) / log(4) for c confirmations.
        let fractions: [Double] = [0.0, 0.5, 0.79, 1.0]
        let confirmations: Int = max(0, accusers.count - 1)
        return longest - (longest - shortest) * fractions[min(3, confirmations * 3 / expected)]
    }

    func dial(_ now: Instant, _ tuning: MembershipTuning) -> Dial {
        guard let dialled else { return .none }
        return now.since(dialled) > tuning.dialTimeout ? .timedOut : .pending
    }

    mutating func beginDial(_ now: Instant) { dialled = now }

    /// - Returns: whether a dial was pending.
    mutating func endDial() -> Bool {
        defer { dialled = nil }
        return dialled != nil
    }
}
