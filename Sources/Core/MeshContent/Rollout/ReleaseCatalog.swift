// SPDX-License-Identifier: Apache-2.0

internal import MeshCrypto

/// The known releases (versions) of one content channel, and the state of their rollouts. A rollout
/// reaches sites in stages, which a central server opens one by one or halts.
package struct ReleaseCatalog: Sendable {
    /// Ordered from oldest to newest.
    package private(set) var releases: [Release] = []
    private var signed: [ReleaseNumber: SignedRelease] = [:]
    private var retired: Set<ReleaseNumber> = []
    var decisions: Set<StageDecision> = []

    package subscript(number: ReleaseNumber) -> SignedRelease? { signed[number] }

    package var latest: SignedRelease? { releases.last.flatMap { signed[$0.number] } }

    /// Adds a release. Of two with the same number, every server keeps the one with the lower hash.
    ///
    /// - Returns: whether a different release with this number was already known.
    mutating func insert(_ new: SignedRelease) -> Bool {
        let number = new.release.number
        guard let known = signed[number] else {
            let index = releases.lastIndex { $0.number < number }.map { $0 + 1 } ?? 0
            releases.insert(new.release, at: index)
            signed[number] = new
            return false
        }
        guard known != new else { return false }
        if Blake2b.hash(new.encoded) < Blake2b.hash(known.encoded) {
            signed[number] = new
            releases = releases.map { $0.number == number ? new.release : $0 }
        }
        return true
    }

    mutating func retire(_ number: ReleaseNumber) { retired.insert(number) }

    /// Whether the only release with this number was authorised by retired keys.
    func hasRetiredSigner(_ number: ReleaseNumber) -> Bool {
        retired.contains(number) && signed[number] == nil
    }

    /// Whether a central server stopped the rollout after a failed probe.
    package func isHalted(_ release: Release) -> Bool {
        (release.stages.count > 1 || release.channel == UpgradeGate.channel)
            && isDecided(nil, of: release)
    }

    /// Whether a stage was ever opened. The first stage is open from the start.
    package func wasOpened(_ stage: Int, of release: Release) -> Bool {
        stage == 0 || isDecided(stage, of: release)
    }

    /// Whether a server may download and activate a release now.
    package func isOpen(_ release: Release, to server: RolloutMember) -> Bool {
        guard let stage = release.stage(of: server.site, groups: server.groups) else {
            return false
        }
        if release.channel == UpgradeGate.channel, isHalted(release) { return false }
        return stage == 0 || (isDecided(stage, of: release) && !isHalted(release))
    }

    /// The staged rollouts in progress, each with the stage that opens next.
    package func pendingStages(at localTime: String) -> [(release: Release, stage: Int)] {
        let timeline = ReleaseTimeline(newestFirst: releases.reversed(), at: localTime)
        let live: [Release] = (timeline.current.map { [$0] } ?? []) + timeline.upcoming
        return live.compactMap { release -> (release: Release, stage: Int)? in
            guard !isHalted(release),
                let next = release.stages.indices.first(where: { !wasOpened($0, of: release) })
            else { return nil }
            return (release, next)
        }
    }

    /// Whether a decision has opened the stage or, for nil, halted the rollout.
    private func isDecided(_ stage: Int?, of release: Release) -> Bool {
        decisions.contains(
            StageDecision(channel: release.channel, release: release.number, stage: stage))
    }
}

/// The release that is due now and those that will follow it.
///
/// The highest number that is due wins. So a release never activates if a higher one has the same
/// or an earlier activation time.
struct ReleaseTimeline {
    private(set) var current: Release?
    /// In order of activation.
    private(set) var upcoming: [Release] = []

    init(newestFirst releases: some Sequence<Release>, at localTime: String) {
        for release in releases {
            if release.activateAt <= localTime {
                current = release
                break
            }
            if let next = upcoming.first, next.activateAt <= release.activateAt { continue }
            upcoming.insert(release, at: 0)
        }
    }
}

extension ReleaseNumber {
    /// Lower than every release, because versions start at 1.
    static let zero = ReleaseNumber(epoch: 0, version: 0)
}
