// SPDX-License-Identifier: Apache-2.0

package import MeshTrust

/// The installer's decisions about one release of the upgrade channel.
///
/// The installer saves this value before each step, and repeats the step after a power cut. Later
/// versions read the saved form, so any new property must be optional.
package struct Installation: Codable, Equatable, Sendable {
    package enum Phase: String, Codable, Sendable {
        case received
        /// This host cannot install the package now, which says nothing about the package.
        case blocked
        /// The package is verified, and apt has its dependencies.
        case prepared
        case installing
        case restoring
        /// The previous version refuses to start, as it does once the new one has migrated the
        /// data, so the new one is installed again.
        case reinstating
        case installed, failed

        package var changesHost: Bool { [.installing, .restoring, .reinstating].contains(self) }
    }

    /// The result of installing a package and restarting the server.
    package enum Outcome: Equatable, Sendable {
        case healthy
        /// The package manager gave up before it changed anything.
        case untouched(String)
        /// The package is incomplete or its programs do not run, so the server was not restarted.
        case broken(String)
        case exits
        case unhealthy(String)
        /// The server works, but has lost the centre.
        case offline
    }

    package enum Refusal: Error, Equatable {
        case invalid(ReleaseError)
        case otherChannel, missingAllowlist, retiredKeys, replay
    }

    private static let attemptsMax: Int = 3
    private static let earlierVersionsMax: Int = 32
    private static let retrySeconds: Double = 900

    package let release: String
    package let version: String
    package private(set) var phase: Phase = .received
    package private(set) var reason: String = ""
    package private(set) var previousVersion: String = ""
    private var reachedCentre: Bool = false
    private var mayHaveMigrated: Bool = false
    private var attempts: Int = 0
    private var blockedAt: Double = 0
    /// The codes of the server's health issues when the installation began.
    package private(set) var issuesBefore: Set<String>?
    /// The same, without those that arose under a halted release or under this very version.
    private var baseline: Set<String>?
    /// How often the new version has lost the centre.
    private var outages: Int?
    /// Whether the previous version is restored only until the centre is back.
    package private(set) var isPostponed: Bool?
    /// The versions of the lower-numbered releases that this installer has verified.
    private var earlierVersions: [String]?

    /// - Parameter wasHalted: whether the rollout of `last` was halted.
    package init(_ release: Release, after last: Installation? = nil, wasHalted: Bool = false) {
        self.release = release.number.description
        version = release.message
        guard let last else { return }
        if wasHalted || last.version == version { baseline = last.baseline }
        if last.keepsPackages, last.version == version { previousVersion = last.previousVersion }
        let others: [String] = (last.earlierVersions ?? []).filter { $0 != last.version }
        earlierVersions = Array((others + [last.version]).suffix(Self.earlierVersionsMax))
    }

    /// Verifies a release from the server, which is not trusted, against the pinned root document.
    package static func verify(
        _ bytes: [UInt8], root: RootDocument, after last: Installation?
    ) throws(Refusal) -> Release {
        let signed: SignedRelease
        do { signed = try SignedRelease(decoding: bytes, root: root) } catch {
            throw .invalid(error)
        }
        guard signed.release.channel == UpgradeGate.channel else { throw .otherChannel }
        // A ticket has no allowlist, and a server that withheld it could use retired keys.
        guard root.hasAllowlist else { throw .missingAllowlist }
        guard signed.isTrusted(under: root) else { throw .retiredKeys }
        let floor: ReleaseNumber = last.flatMap { ReleaseNumber($0.release) } ?? .zero
        guard signed.release.number >= floor, signed.release.rollbackOf == 0 else { throw .replay }
        return signed.release
    }

    package var isFinished: Bool { phase == .installed || phase == .failed }

    /// Whether both packages stay on disk, because a halt may still undo the installation.
    package var keepsPackages: Bool { phase == .installed && !previousVersion.isEmpty }

    /// A new version that loses the centre could not be corrected from there.
    package var needsCentre: Bool {
        (phase == .installing && reachedCentre) || (phase == .reinstating && isPostponed == true)
    }

    /// A server reports `restoring` as a failure, which would halt the rollout.
    package var reportedPhase: Phase {
        isPostponed == true && phase.changesHost ? .installing : phase
    }

    /// - Parameter now: seconds on the wall clock, which may also have been set back.
    package func needsPreparing(at now: Double) -> Bool {
        phase == .received || (phase == .blocked && abs(now - blockedAt) >= Self.retrySeconds)
    }

    /// Whether this release may replace a higher version. Only an earlier release of that version
    /// proves that this one takes it back, and is not merely older than the host's package.
    package func takesBack(_ installed: String) -> Bool {
        earlierVersions?.contains(installed) == true
    }

    /// The reason to report once the release is installed. It tells the stage's hold which of the
    /// server's issues are new, which a central server may not have seen for itself.
    package func remark(on issues: Set<String>) -> String {
        let new: Set<String> = issues.intersection(StepVerdict.clientIssues)
            .subtracting(baseline ?? issues)
        return new.isEmpty ? "" : UpgradeGate.newIssuesPrefix + new.sorted().joined(separator: " ")
    }

    /// The restoration that is due if the rollout has halted and this server's clients have a new
    /// issue, as happens when they start hours after the installation.
    ///
    /// - Parameter explanation: is reported in place of the issues' codes.
    package func undoing(
        isHalted: Bool, issues: Set<String>, explanation: String? = nil
    ) -> Installation? {
        let cause: String = remark(on: issues)
        guard isHalted, keepsPackages, !cause.isEmpty else { return nil }
        var next: Installation = self
        next.mayHaveMigrated = true
        next.isPostponed = nil
        next.giveUp("is unhealthy: \(explanation ?? cause)")
        return next
    }

    /// Records that the host already has exactly this version.
    package mutating func skip() { enter(.installed) }

    package mutating func wait(because reason: String = "") { enter(.prepared, reason) }

    package mutating func block(because reason: String, at now: Double) {
        enter(.blocked, reason)
        blockedAt = now
    }

    package mutating func begin(
        replacing version: String, reachesCentre: Bool, issues: Set<String> = []
    ) {
        enter(.installing)
        previousVersion = version
        reachedCentre = reachesCentre || isPostponed == true
        isPostponed = nil
        issuesBefore = issues
        baseline = issues.intersection(baseline ?? issues)
        attempts = 1
    }

    /// Records an interruption. One power cut is not the package's fault, but a package that keeps
    /// taking the host down is given up.
    package mutating func resume() {
        guard phase == .installing else { return }
        mayHaveMigrated = true
        guard attempts < Self.attemptsMax else { return giveUp("was interrupted repeatedly") }
        attempts += 1
    }

    /// The phase stays the same if the step must be repeated later.
    package mutating func finishStep(_ outcome: Outcome, at now: Double) {
        switch (phase, outcome) {
        case (.installing, .healthy): enter(.installed)
        case (.installing, .untouched(let cause)): block(because: cause, at: now)
        case (.installing, .broken(let cause)): giveUp("is broken: \(cause)")
        case (.installing, .exits):
            mayHaveMigrated = true
            let isOlder: Bool = SoftwareVersion(version) < SoftwareVersion(previousVersion)
            giveUp("does not start" + (isOlder ? ", probably because the data is too new" : ""))
        case (.installing, .unhealthy(let cause)):
            mayHaveMigrated = true
            giveUp("is unhealthy: \(cause)")
        case (.installing, .offline):
            mayHaveMigrated = true
            outages = (outages ?? 0) + 1
            isPostponed = outages ?? 0 < Self.attemptsMax
            giveUp("is unhealthy: it does not reach the centre")
        case (_, .untouched), (.restoring, .broken): break
        case (.restoring, .exits) where mayHaveMigrated: phase = .reinstating
        case (.restoring, _) where isPostponed == true:
            block(because: "\(version) did not reach the centre, and is tried again later", at: now)
        case (.reinstating, .healthy) where isPostponed == true: enter(.installed)
        case (.restoring, _): enter(.failed, "\(reason); restored \(previousVersion)")
        case (.reinstating, _):
            enter(.failed, "\(reason); it stays, because \(previousVersion) no longer starts")
        default: break
        }
    }

    /// Shortens the cause, so that the result of the restoration fits into a status record too.
    private mutating func giveUp(_ cause: String) {
        enter(.restoring, "\(version) \(cause.prefix(100))\(cause.count > 100 ? "..." : "")")
    }

    private mutating func enter(_ phase: Phase, _ reason: String = "") {
        self.phase = phase
        self.reason = reason
    }
}

extension Installation.Refusal: CustomStringConvertible {
    package var description: String {
        switch self {
        case .invalid(let error): "the pinned keys do not verify the release: \(error)"
        case .otherChannel: "the release belongs to another channel"
        case .missingAllowlist: "the server must link once, to learn which keys are retired"
        case .retiredKeys: "retired keys signed or authorised the release"
        case .replay: "the release is a rollback, or older than one that the installer has seen"
        }
    }
}
