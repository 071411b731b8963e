// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Decides which releases (versions) of a content channel stay on disk, and which may be evicted. A
/// release's files are identified by the `Digest` of their manifest.
///
/// Two older releases may be needed again: the *rollback*, to which an operator can return, and the
/// *fallback*, which is served automatically if the health check (`probe`) of a new release fails.
struct ChannelRetention {
    /// The limit on a channel's bases. Each also takes memory, for its manifest.
    private static let basesMax: Int = 8
    /// The bases of a channel may always take this much, however small its active release is.
    private static let baseBudgetMin: UInt64 = 1 << 30

    let catalog: ReleaseCatalog
    let server: RolloutMember
    let serving: ServingState
    let stored: Set<Digest>
    /// The manifests that are being uploaded, downloaded or activated.
    let inUse: Set<Digest>
    /// How many other sites serve each release; nil while that is unknown.
    let demand: [ReleaseNumber: Int]?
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
    /// are kept, plus `count` others and the bases. The active release and its rollback are counted
    /// first.
    func retained(count: Int) -> Set<Digest> {
        var past: Set<Digest> = []
        let preferred = [serving.manifest, rollback(of: active), fallback].compactMap { $0 }
        let earlier = catalog.releases.reversed().filter { $0.number < active }.map(\.manifest)
        for manifest in preferred + earlier where past.count < count && stored.contains(manifest) {
            past.insert(manifest)
        }
        let later = catalog.releases.filter { $0.number >= active }.map(\.manifest)
        let kept = essential.union(past).union(later)
        return kept.union(bases(beside: kept, keep: count))
    }

    /// The old releases that other sites still serve, against which their next one is a patch.
    /// Those of most sites come first, in the space that `keep` active releases would take.
    private func bases(beside kept: Set<Digest>, keep: Int) -> Set<Digest> {
        guard let demand else { return stored }
        let activeBytes: UInt64 = catalog[active]?.release.totalBytes ?? 0
        var budget: UInt64 = max(Self.baseBudgetMin, activeBytes * UInt64(UInt16(clamping: keep)))
        var bases: Set<Digest> = []
        for (number, _) in demand.sorted(by: { ($0.value, $0.key) > ($1.value, $1.key) }) {
            guard let release = catalog[number]?.release, stored.contains(release.manifest),
                !kept.contains(release.manifest), release.totalBytes <= budget,
                bases.count < Self.basesMax, bases.insert(release.manifest).inserted
            else { continue }
            budget -= min(budget, release.totalBytes)
        }
        return bases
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
