// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// A server's part in an upgrade: it tells the host's installer when to begin, and reports the
/// installer's result where other channels report that of their probe.
///
/// Nothing here is persisted, because the installer repeats its report every minute.
package struct UpgradeGate: Sendable {
    /// The installer's report, and this server's circumstances at that moment.
    package struct CheckIn: Sendable {
        package var release: ReleaseNumber?
        package var phase: Installation.Phase = .received
        package var reason: String = ""
        /// The declared window in which an installation may begin; nil for always.
        package var hours: String?
        /// The site's other servers, including the unreachable ones.
        package var neighbours: Set<NodeID> = []
        package var hasLiveNeighbour: Bool = false
        package var hasStandby: Bool = false

        package init() {}
    }

    /// What replaces the channel's own status until its active release is installed.
    struct Verdict: Equatable {
        let phase: ChannelProgress.Phase
        let reason: String
        var isDue: Bool = false

        static func waiting(_ reason: String) -> Verdict { Verdict(phase: .ready, reason: reason) }
        static func blocked(_ reason: String) -> Verdict { Verdict(phase: .failed, reason: reason) }
    }

    /// A release of this channel holds Debian packages, and its message is their version.
    package static let channel: String = "holdfast.upgrade"
    /// The message of a release that pauses the rollout, by superseding it and reaching no server.
    /// No package has this version, so no installer can be made to install that release.
    package static let pause: String = "paused"
    /// Other servers recognise these three reasons, so they are part of the protocol.
    private static let installing: String = "installing"
    private static let starting: String = "starting"
    static let newIssuesPrefix: String = "new since the upgrade: "
    private static let firstCheckInLimit: Duration = .seconds(300)
    /// The installer is silent while apt downloads dependencies.
    private static let silenceLimit: Duration = .seconds(1800)

    private let version: String
    private var last: CheckIn?
    private var deadline: Instant?
    /// The release that has failed at each server.
    private(set) var failures: [NodeID: ReleaseNumber] = [:]
    /// The servers that may be in the middle of an installation.
    private var busy: Set<NodeID> = []

    init(version: String) { self.version = version }

    mutating func start(at now: Instant) {
        deadline = deadline ?? now.advanced(by: Self.firstCheckInLimit)
    }

    mutating func receive(_ checkIn: CheckIn, at now: Instant) {
        last = checkIn
        deadline = now.advanced(by: Self.silenceLimit)
    }

    mutating func observe(_ statuses: [ChannelProgress], of node: NodeID) {
        let status: ChannelProgress? = statuses.first { $0.channel == Self.channel }
        failures[node] = status?.phase == .refused ? status?.target : nil
        busy.remove(node)
        if Self.mayBeInstalling(status) { busy.insert(node) }
    }

    static func mayBeInstalling(_ status: ChannelProgress?) -> Bool {
        [installing, starting].contains(status?.reason)
    }

    /// The codes in an `Installation.remark(on:)`.
    static func newIssues(in status: ChannelProgress?) -> [String] {
        guard let reason = status?.reason, reason.hasPrefix(newIssuesPrefix) else { return [] }
        return reason.dropFirst(newIssuesPrefix.count).split(separator: " ").map(String.init)
    }

    /// Returns nil if the release is installed without a remark, or a later one has replaced it.
    func verdict(on release: Release, in catalog: ReleaseCatalog, at time: RolloutTime) -> Verdict?
    {
        let phase: Installation.Phase? = last?.release == release.number ? last?.phase : nil
        let hasFailed: Bool = [.restoring, .reinstating, .failed].contains(phase)
        let later: [Release] = catalog.releases.filter {
            $0.number > release.number && !catalog.isHalted($0)
        }
        let isSuperseded: Bool = !later.isEmpty
        let isSilent: Bool = deadline.map { $0 <= time.monotonic } ?? false
        if let last, hasFailed, later.allSatisfy({ $0.message == Self.pause }) {
            return Verdict(phase: .refused, reason: last.reason)
        }
        if last?.phase.changesHost == true { return .waiting(Self.installing) }
        if last == nil, !isSilent { return .waiting(Self.starting) }
        if let last, phase == .installed, !last.reason.isEmpty, !isSuperseded, !isSilent {
            return Verdict(phase: .active, reason: last.reason)
        }
        if phase == .installed || isSuperseded { return nil }
        guard let last, !isSilent else {
            if version == release.message { return nil }
            return .blocked(
                "no installer runs there; run 'meshctl upgrade enable' on it, or upgrade it by hand"
            )
        }
        if catalog.isHalted(release) || failures.values.contains(release.number) {
            return Verdict(phase: .held, reason: "halted, because it failed on another server")
        }
        if phase == .blocked { return .blocked(last.reason) }
        return phase == .prepared ? permission(for: last, at: time) : .waiting("preparing")
    }

    private func permission(for checkIn: CheckIn, at time: RolloutTime) -> Verdict {
        guard !checkIn.hasStandby else {
            return .blocked("its database has a standby; upgrade both by hand")
        }
        if let hours = checkIn.hours {
            guard let window = DailyWindow(hours) else {
                return .blocked("upgrades.hours is not a time window, such as 02:00-05:00")
            }
            guard window.contains(String(time.local.suffix(5))) else {
                return .waiting("waiting for \(hours)")
            }
        }
        // A turn lapses when its holder dies, but the package that killed it must not spread.
        guard busy.isDisjoint(with: checkIn.neighbours) else {
            return .waiting("waiting for another server of the site to finish")
        }
        guard checkIn.neighbours.isEmpty || checkIn.hasLiveNeighbour else {
            return .waiting("waiting for another server of the site to come back")
        }
        let reason: String = checkIn.reason.isEmpty ? "waiting for its turn" : checkIn.reason
        return Verdict(phase: .ready, reason: reason, isDue: true)
    }
}

/// Versions up to 0.3.0 take the upgrade channel for ordinary content, so their `active` must not
/// open a stage, nor their probe halt one. A prefix in the status record marks the later versions.
extension ChannelProgress {
    private static let upgradePrefix: String = "upgrade: "

    var asWritten: ChannelProgress {
        channel == UpgradeGate.channel ? with(phase, Self.upgradePrefix + reason) : self
    }

    var asRead: ChannelProgress {
        guard channel == UpgradeGate.channel else { return self }
        guard reason.hasPrefix(Self.upgradePrefix) else {
            return with(.failed, "its version has no installer; upgrade it by hand")
        }
        return with(phase, String(reason.dropFirst(Self.upgradePrefix.count)))
    }

    private func with(_ phase: Phase, _ reason: String) -> ChannelProgress {
        ChannelProgress(
            channel: channel, active: active, target: target, phase: phase,
            storedBytes: storedBytes, totalBytes: totalBytes, reason: reason)
    }
}
