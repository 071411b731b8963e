// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshTrust

/// An event that `ContentRollout` reacts to. A rollout delivers a release (a version of a channel's
/// files, listed in a manifest) in stages, each of which is a set of sites.
package enum RolloutInput: Sendable {
    /// Records arrived. The whole batch is applied before any decision is made.
    case records([RolloutRecord])
    /// Time passed.
    ///
    /// `sitePeers` are the other live servers of this site. `fleet` lists the current members of
    /// the mesh, and is read only while `ContentRollout.needsFleet` is true.
    case tick(sitePeers: [NodeID], fleet: [RolloutMember])
    /// This server's groups have changed.
    case regrouped(RolloutMember)
    /// The ranges of sites that this server's shard of the centre owns; nil if it sees every site.
    case owns([SiteRange]?)
    /// Whether this server is new, restored or rebuilt, and has not caught up with the mesh since.
    case refilling(Bool)
    /// The manifests that publishers are uploading. Their files are never removed.
    case uploads(channel: String, manifests: Set<Digest>)
    /// A download's progress, and the reason if it has stalled.
    case downloadProgress(channel: String, manifest: Digest, bytes: UInt64, stall: String?)
    /// All files of a manifest are on disk, after a download, an upload or a repair.
    case stored(channel: String, manifest: Digest)
    /// The files of a manifest could not be stored, and the transfer has ended.
    case downloadFailed(channel: String, manifest: Digest, reason: String)
    /// The current damage to a stored manifest; nil once it is repaired.
    case damaged(channel: String, manifest: Digest, ContentDamage?)
    /// Remove these manifests, as far as `ContentRollout.evictable` lists them.
    case evict(channel: String, manifests: Set<Digest>)
    /// The result of `RolloutEffect.activate`; `error` is nil on success.
    case activated(channel: String, error: String?)
    /// The result of `RolloutEffect.probe`.
    case probed(channel: String, run: UInt64, ProbeOutcome)
    /// The host's installer reported on the upgrade channel.
    case installer(UpgradeGate.CheckIn)
    /// The status of a `RolloutEffect.report` could not be written.
    case reportFailed
}

/// A replicated record that affects rollouts, decoded and verified.
package enum RolloutRecord: Sendable {
    case release(SignedRelease)
    /// A release that must not be served, because the root keys that authorised it were retired.
    case retired(channel: String, ReleaseNumber)
    /// A central server opened a stage or halted a rollout.
    case decision(StageDecision)
    case status(NodeID, [ChannelProgress])
    /// A revocation removed records. All decisions and statuses that remain follow in this batch.
    case reset
}

/// Stored files that are missing or were modified.
package struct ContentDamage: Equatable, Sendable {
    package let files: Int
    /// Why the repair does not advance.
    package let stall: String?

    package init(files: Int, stall: String? = nil) {
        self.files = files
        self.stall = stall
    }
}

/// The result of running the site's health check once.
package enum ProbeOutcome: Sendable {
    case passed
    case failed
    /// The command could not be started, which says nothing about the release.
    case notRun
}

/// The two clocks that a rollout reads.
package struct RolloutTime: Sendable {
    package let monotonic: Instant
    /// The site's wall clock as `yyyy-MM-ddTHH:mm`, for activation times.
    package let local: String
    /// Whether `local` is reliable enough to activate a scheduled release.
    let mayActivate: Bool
    /// An upper bound on the true local time. An active release scheduled after it is reverted.
    let latestPossible: String?

    package init(
        monotonic: Instant, local: String, mayActivate: Bool = true, latestPossible: String? = nil
    ) {
        self.mayActivate = mayActivate
        self.latestPossible = latestPossible
        self.monotonic = monotonic
        self.local = local
    }
}

/// The attributes of a server that determine its stage and the releases that it receives.
package struct RolloutMember: Sendable {
    package let node: NodeID
    package let site: String
    package let groups: [String]
    /// Whether it may open stages. Such a server also receives the releases of every audience.
    package let isCoordinator: Bool
    /// Whether the server belongs to a shard of the centre. Such a server downloads a release
    /// before its own stage opens, to pass the files on to the sites of earlier stages.
    let isShard: Bool
    /// The codes of the health issues that it reports; nil if it is unreachable or silent.
    package var issues: Set<String>? = []

    package init(
        node: NodeID, site: String, groups: [String], isCoordinator: Bool, isShard: Bool = false
    ) {
        self.isShard = isShard
        self.node = node
        self.site = site
        self.groups = groups
        self.isCoordinator = isCoordinator
    }

    /// Whether a release is for a group that this server is not in. Never true of a coordinator.
    func isOutsideGroup(of release: Release) -> Bool {
        guard case .group(let name) = release.audience, !isCoordinator else { return false }
        return !groups.contains(name)
    }

    /// The index of this server's stage; nil if the release is not addressed to it.
    package func stage(in release: Release) -> Int? {
        receives(release.audience) ? release.stage(of: site, groups: groups) : nil
    }

    func receives(_ audience: Audience) -> Bool {
        switch audience {
        case .all: true
        case .site(let name): isCoordinator || name == site
        case .group(let name): isCoordinator || groups.contains(name)
        }
    }
}

package struct RolloutSettings: Sendable {
    /// How many past releases of a channel stay on disk, including the active one.
    package let keep: Int
    /// How long a server that is ready waits for the other servers of its site.
    package let peerTimeout: Duration
    package let hasProbe: Bool
    /// The version of the running program.
    let version: String

    package init(keep: Int, peerTimeout: Duration, hasProbe: Bool, version: String = "") {
        self.version = version
        self.keep = keep
        self.peerTimeout = peerTimeout
        self.hasProbe = hasProbe
    }
}

/// What a server finds on disk for one channel when it starts.
package struct StoredChannel: Sendable {
    package var active: ReleaseNumber?
    /// The manifest of the files that are served.
    package var activeManifest: Digest?
    /// The manifests whose files are complete.
    package var manifests: Set<Digest> = []
    /// The damage that an earlier process found and did not repair.
    package var damage: [Digest: ContentDamage] = [:]
    /// What earlier processes recorded about releases, such as which one failed its health check.
    package var markers: [RolloutMarker: ReleaseNumber] = [:]

    package init() {}
}
