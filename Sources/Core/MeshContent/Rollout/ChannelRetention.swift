// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Decides which releases (versions) of a content channel stay on disk, and which may be evicted. A
/// release's files are identified by the `Digest` of their manifest.
///
/// Two older releases may be needed again: the *rollback*, to which an operator can return, and the
/// *fallback*, which is served automatically if the health check (`probe`) of a new release fails.
struct ChannelRetention {
    let catalog: ReleaseCatalog
    let server: RolloutMember
    let serving: ServingState
    let stored: Set<Digest>
    /// The manifests that are being uploaded, downloaded or activated.
    let inUse: Set<Digest>
    let localTime: String

    private var active: ReleaseNumber { serving.active ?? .zero }

    /// The manifests that must stay on disk. They belong to the active release, its rollback, the
    /// releases that this server will serve, and the releases that sites still download from it.
    var essential: Set<Digest> {
        var manifests = inUse.union([serving.manifest, rollback(of: active)].compactMap { $0 })
        if serving.probe != nil || serving.servesFailedRelease, let fallback {
            manifests.insert(fallback)
        }
        let unreplaced = unreplacedNumbers
        for release in catalog.releases where !server.isOutsideGroup(of: release) {
            let isUnreplaced = unreplaced.contains(release.number)
            let isUpcoming = release.number > active && release.number != serving.failedRelease
            // Keep an upcoming release if no later one replaces it, or if its stage has not opened
            // for this server. The rollout's coordinator, a central server, also keeps every
            // unreplaced release for the sites to download.
            if isUpcoming, isUnreplaced || !catalog.isOpen(release, to: server) {
                manifests.insert(release.manifest)
                if let rollbackFiles = rollback(of: release.number) {
                    manifests.insert(rollbackFiles)
                }
            } else if isUnreplaced, server.isCoordinator {
                manifests.insert(release.manifest)
            }
        }
        return manifests
    }

    /// The manifests to keep while disk space allows. All releases newer than the active release
    /// are kept, plus `count` others. The active release and its rollback are counted first.
    func retained(count: Int) -> Set<Digest> {
        var past: Set<Digest> = []
        let preferred = [serving.manifest, rollback(of: active), fallback].compactMap { $0 }
        let earlier = catalog.releases.reversed().filter { $0.number < active }.map(\.manifest)
        for manifest in preferred + earlier where past.count < count && stored.contains(manifest) {
            past.insert(manifest)
        }
        let later = catalog.releases.filter { $0.number >= active }.map(\.manifest)
        return essential.union(past).union(later)
    }

    /// The stored releases that may be removed, oldest first. If several releases share a manifest,
    /// only the newest release is listed.
    var evictable: [Release] {
        // If the active release is missing from the catalog, any release could be its rollback.
        guard serving.active == nil || catalog[active] != nil else { return [] }
        var remaining = stored.subtracting(essential)
        return catalog.releases.reversed().filter { remaining.remove($0.manifest) != nil }
            .reversed()
    }

    private var fallback: Digest? { serving.fallback.flatMap { catalog[$0]?.release.manifest } }

    private func rollback(of number: ReleaseNumber) -> Digest? {
        catalog[number]?.rollback?.release.manifest
    }

    /// The releases that some server may still have to serve. A release is replaced once a later
    /// release is due and rolled out to all the servers that the earlier release targets.
    private var unreplacedNumbers: Set<ReleaseNumber> {
        var numbers: Set<ReleaseNumber> = []
        // For each audience, the local time from which a later release takes over.
        var replacedFrom: [Audience: String] = [:]
        for release in catalog.releases.reversed() where !server.isOutsideGroup(of: release) {
            let start = max(release.activateAt, localTime)
            let times = [replacedFrom[.all], replacedFrom[release.audience]].compactMap { $0 }
            guard times.allSatisfy({ $0 > start }) else { continue }
            numbers.insert(release.number)
            if isOpenDownstream(release) { replacedFrom[release.audience] = start }
        }
        return numbers
    }

    /// Whether every server that gets its files from this one may activate the release.
    private func isOpenDownstream(_ release: Release) -> Bool {
        guard server.isCoordinator else { return catalog.isOpen(release, to: server) }
        return !catalog.isHalted(release)
            && release.stages.indices.allSatisfy { catalog.wasOpened($0, of: release) }
    }
}
