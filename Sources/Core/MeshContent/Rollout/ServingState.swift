// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Tracks which release of a content channel is served, whether it has passed its probe (the health
/// check after activation), and the fallback that replaces it if the probe fails.
///
/// The probe's state and the fallback are persisted in marker files. A marker is written before the
/// change that it describes, so a crash at any point neither skips a probe nor loses the fallback.
struct ServingState: Sendable {
    private let channel: String
    private let hasProbe: Bool
    private(set) var active: ReleaseNumber?
    private(set) var manifest: Digest?
    /// The latest release that failed its probe. It is persisted in the marker `.refused`.
    private(set) var failedRelease: ReleaseNumber?
    /// The last release before the active one that was served and passed its probe.
    private(set) var fallback: ReleaseNumber?
    private(set) var probe: ReleaseProbe?
    /// The activation whose result is awaited.
    private(set) var switching: (release: Release, isRevert: Bool)?
    private var probeRuns: UInt64 = 0

    init(_ channel: String, _ stored: StoredChannel, hasProbe: Bool) {
        self.channel = channel
        self.hasProbe = hasProbe
        active = stored.active
        manifest = stored.activeManifest
        failedRelease = stored.markers[.refused]
        guard let active, let awaitingProbe = stored.markers[.unproven] else { return }
        // The marker `.unproven` names the release that awaits its probe. Suppose that release 5 is
        // active. If the marker names 5, the probe must resume. If the marker names 6, a crash
        // interrupted the activation of 6. That activation saved 5 as the fallback only if 5 had
        // passed its probe. So if another fallback was saved, the probe of 5 must resume too.
        let savedFallback = stored.markers[.fallback]
        let hasOtherFallback: Bool = savedFallback != nil && savedFallback != active
        guard awaitingProbe == active || (awaitingProbe > active && hasOtherFallback) else {
            return
        }
        fallback = savedFallback
        if hasProbe { probe = ReleaseProbe() }
    }

    var servesFailedRelease: Bool { active != nil && active == failedRelease }

    /// Whether an older server version, which wrote no fallback marker, began the pending probe.
    var lacksFallbackMarker: Bool { probe != nil && fallback == nil }

    /// Removing the probe from the settings withdraws its verdict.
    mutating func forgetFailureWithoutProbe() -> [RolloutEffect] {
        guard !hasProbe, failedRelease.take() != nil else { return [] }
        return [.mark(channel: channel, .refused, nil)]
    }

    mutating func assume(fallback: ReleaseNumber?) { self.fallback = fallback }

    mutating func activate(_ release: Release) -> [RolloutEffect] {
        let isActiveHealthy: Bool = probe == nil && !servesFailedRelease
        if isActiveHealthy { fallback = active }
        // A release that reuses the fallback's number replaces the fallback, which is then gone.
        if fallback == release.number { fallback = nil }
        switching = (release, isRevert: false)
        guard hasProbe else { return [.activate(release)] }
        return [
            .mark(channel: channel, .fallback, fallback ?? .zero),  // Zero means no fallback.
            .mark(channel: channel, .unproven, release.number), .activate(release),
        ]
    }

    /// Stops serving the channel, until another release is activated.
    mutating func deactivate() -> [RolloutEffect] {
        (active, manifest, fallback, probe) = (nil, nil, nil, nil)
        return [.deactivate(channel: channel), .mark(channel: channel, .unproven, nil)]
    }

    /// Returns to the fallback, or undoes an early activation. No probe follows.
    mutating func revert(to release: Release) -> [RolloutEffect] {
        switching = (release, isRevert: true)
        return [.activate(release)]
    }

    mutating func finishSwitch(succeeded: Bool) -> [RolloutEffect] {
        guard let (release, isRevert) = switching else { return [] }
        switching = nil
        guard succeeded else { return [] }
        (active, manifest) = (release.number, release.manifest)
        probe = hasProbe && !isRevert ? ReleaseProbe() : nil
        let notice = RolloutEffect.notice(channel: channel, release.number, .activated)
        return isRevert ? [.mark(channel: channel, .unproven, nil), notice] : [notice]
    }

    mutating func runProbe(at now: Instant) -> [RolloutEffect] {
        guard let active, probe?.start(run: probeRuns, at: now) == true else { return [] }
        defer { probeRuns &+= 1 }
        return [.probe(channel: channel, active, run: probeRuns)]
    }

    mutating func probed(run: UInt64, _ outcome: ProbeOutcome, at now: Instant) -> [RolloutEffect] {
        guard let active, let verdict = probe?.finish(run: run, outcome, at: now) else { return [] }
        switch verdict {
        case .undecided: return []
        case .postponed: return [.notice(channel: channel, active, .probeNotRun)]
        case .failed:
            (probe, failedRelease) = (nil, active)
            return [
                .mark(channel: channel, .refused, active),
                .notice(channel: channel, active, .probeFailed),
            ]
        case .passed:
            probe = nil
            let markProbed = RolloutEffect.mark(channel: channel, .unproven, nil)
            guard servesFailedRelease else { return [markProbed] }
            failedRelease = nil
            return [.mark(channel: channel, .refused, nil), markProbed]
        }
    }
}
