// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshTrust

/// An action that `ContentRollout` asks for.
///
/// Effects are performed in order, and the process may crash between any two of them.
package enum RolloutEffect: Equatable, Sendable {
    /// Offer stored files to the peers in an audience.
    case offer(Digest, Audience)
    /// Download a release. `base` is a stored manifest that probably shares most of its bytes.
    case download(Release, base: Digest?)
    /// Stop a download. Its partial files stay, so that the next one can take their chunks.
    case cancelDownload(Digest)
    /// Write a marker durably, or remove it if the number is nil.
    case mark(channel: String, RolloutMarker, ReleaseNumber?)
    /// Serve a stored release. Answer with `RolloutInput.activated` before any outside event.
    case activate(Release)
    /// Stop serving a channel. Its files stay.
    case deactivate(channel: String)
    /// Run the site's health check once, and answer with `RolloutInput.probed`.
    case probe(channel: String, ReleaseNumber, run: UInt64)
    /// Delete the files of a channel that are no longer needed.
    case prune(channel: String, Retention)
    /// Write this server's status record.
    case report([ChannelProgress])
    /// Write a stage decision. It is repeated until it comes back as a record.
    case decide(StageDecision)
    /// Log and count an event.
    case notice(channel: String, ReleaseNumber, Notice)

    /// What survives a prune.
    package struct Retention: Equatable, Sendable {
        package let releases: Set<ReleaseNumber>
        package let manifests: Set<Digest>
        /// The known manifests that are removed, and must no longer be offered.
        package let dropped: Set<Digest>
        /// Whether partial files stay, because a later download or upload may reuse them.
        package let keepsPartial: Bool
    }

    package enum Notice: Sendable {
        case activated
        /// The release was activated before its time by a wrong clock, and is being withdrawn.
        case activatedEarly
        case probeFailed
        case probeNotRun
        /// Two different releases were signed with this number.
        case duplicateNumber
    }
}

/// A fact about a channel that must survive a restart. The raw value is its file name.
package enum RolloutMarker: String, CaseIterable, Sendable {
    /// The latest release that failed its probe. It is not activated again.
    case refused
    /// The latest activated release, until its probe has passed.
    case unproven
    /// The release to serve if that probe fails; `0.0` if there is none.
    case fallback
}

/// A central server's decision on a staged rollout, stored as a write-once record without a body.
package struct StageDecision: Hashable, Sendable {
    package let channel: String
    package let release: ReleaseNumber
    /// The index of the stage that opens; nil halts the rollout.
    package let stage: Int?
    /// If present, the record does not open the stage, but is one central shard's vote to open it.
    package let vote: Vote?

    /// A shard's report that no site in a hash range delays the stage.
    package struct Vote: Hashable, Sendable {
        package let range: SiteRange
        /// Whether the previous stage has no server in the range.
        package let isEmpty: Bool
    }

    package init(channel: String, release: ReleaseNumber, stage: Int?, vote: Vote? = nil) {
        self.vote = vote
        self.channel = channel
        self.release = release
        self.stage = stage
    }

    /// Parses a record key; nil if it is not exactly the key of a decision.
    package init?(key: String) {
        let parts = key.split(separator: "/")
        guard parts.count >= 5, let release = ReleaseNumber("\(parts[2]).\(parts[3])") else {
            return nil
        }
        let range = parts.count == 7 ? SiteRange(parts[5]) : nil
        self.init(
            channel: String(parts[1]), release: release, stage: Int(parts[4]),
            vote: range.map { Vote(range: $0, isEmpty: parts[6] == "empty") })
        guard self.key == key else { return nil }
    }

    /// The key of the record in the mesh's own namespace.
    package var key: String {
        let outcome: String = stage.map { "\($0)" } ?? "halt"
        let suffix: String = vote.map { "/\($0.range)/\($0.isEmpty ? "empty" : "healthy")" } ?? ""
        return "stage/\(channel)/\(release.epoch)/\(release.version)/\(outcome)\(suffix)"
    }
}
