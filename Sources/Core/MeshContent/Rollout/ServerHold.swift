// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// What a central server has seen of one server while its stage is being tested.
struct ServerHold: Sendable {
    /// A halt is final, so an issue that ends sooner only begins the hold time again.
    private static let failureTime: Duration = .seconds(180)

    /// Nil until the server has reported. The issues in its first report count as old, unless its
    /// installer knows better.
    private var issuesBefore: Set<String>?
    private var failingSince: Instant?
    private var verdict: StepVerdict = .pending
    /// Whether it has succeeded after the hold time, so that a stage's servers need not all be
    /// online at once.
    private(set) var hasPassed: Bool = false

    mutating func observe(
        _ status: ChannelProgress?, issues: Set<String>?, of release: Release, at now: Instant
    ) {
        let isRunning: Bool = Self.hasVerified(release.number, status)
        // An upgrade's files are active long before the installer begins.
        let hasBegun: Bool =
            release.channel == UpgradeGate.channel
            ? isRunning || UpgradeGate.mayBeInstalling(status) : status?.active == release.number
        if let issues, issuesBefore == nil || !hasBegun {
            issuesBefore = issues.union(issuesBefore ?? [])
        }
        if isRunning { issuesBefore?.subtract(UpgradeGate.newIssues(in: status)) }
        verdict = StepVerdict(
            isRunning: isRunning, isReporting: issues != nil, issues: issues ?? [],
            before: issuesBefore ?? [])
        failingSince = if case .failed = verdict { failingSince ?? now } else { nil }
        if !isRunning || failingSince != nil { hasPassed = false }
    }

    mutating func endHoldTime() {
        if verdict == .succeeded { hasPassed = true }
    }

    /// Whether the stage's hold time may run on.
    var isHolding: Bool { verdict == .succeeded || verdict == .postponed }

    func hasFailed(at now: Instant) -> Bool {
        failingSince.map { now.since($0) >= Self.failureTime } ?? false
    }

    /// Whether a server serves the release and has passed its probe. A later `target` also proves
    /// that, because a server reports one only after the probe.
    private static func hasVerified(_ release: ReleaseNumber, _ status: ChannelProgress?) -> Bool {
        guard let status, status.active == release, !status.phase.isFailure else { return false }
        return status.phase == .active || status.target > release
    }
}
