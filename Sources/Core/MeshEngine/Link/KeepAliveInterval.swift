// SPDX-License-Identifier: Apache-2.0

/// Learns how long a metered link may be idle before a NAT or firewall forgets its connection.
///
/// An outage also kills an idle link, so a loss does not shorten the interval if the link has
/// survived a full idle interval since the previous loss. After a long stable period, the next
/// longer interval gets a trial. A failed trial costs a reconnection, so each failure quadruples
/// the stable period that the next trial requires.
struct KeepAliveInterval: Equatable {
    /// Percentages of the longest interval. From 90 s they give 45 s and 27 s, which fit the common
    /// NAT timeouts of 60 s and 30 s. Anything shorter would exceed the monthly traffic budget.
    private static let steps = [100, 50, 30]
    /// The stable period before each trial, in multiples of `longest`: 1, 4, 16 and 64 h at 90 s.
    private static let trialDelays = [40, 160, 640, 2560]

    private let longest: Duration
    private var step = 0
    private var hasSurvived = false
    private var isOnTrial = false
    private var failedTrials = 0
    private var stableTime = Duration.zero

    init(longest: Duration) { self.longest = longest }

    /// The idle time after which the peer is pinged.
    var current: Duration { interval(at: step) }

    private func interval(at step: Int) -> Duration { longest * Self.steps[step] / 100 }

    /// Data arrived after the link had been idle.
    mutating func survived(idle: Duration) {
        guard idle >= current else { return }
        if isOnTrial { failedTrials = 0 }
        (hasSurvived, isOnTrial) = (true, false)
        guard step > 0 else { return }
        stableTime += current
        guard stableTime >= longest * Self.trialDelays[failedTrials] else { return }
        move(to: step - 1)
        isOnTrial = true
    }

    /// The link was lost without either end having closed it on purpose.
    mutating func lost(idle: Duration) {
        let last = Self.steps.count - 1
        guard idle > interval(at: last), step < last else { return }
        guard !hasSurvived else { return hasSurvived = false }
        if isOnTrial { failedTrials = min(failedTrials + 1, Self.trialDelays.count - 1) }
        move(to: step + 1)
    }

    private mutating func move(to step: Int) {
        self.step = step
        (hasSurvived, isOnTrial, stableTime) = (false, false, .zero)
    }
}
