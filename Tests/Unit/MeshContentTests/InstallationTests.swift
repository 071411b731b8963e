// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshTesting
import MeshTrust
import Testing

@testable import MeshContent

@Suite struct `An upgrade's installation` {
    private let channel: Channel

    init() throws { channel = Channel(try TestMesh(), name: UpgradeGate.channel) }

    private func release(_ version: UInt64) -> Release {
        channel.release(version, channel: UpgradeGate.channel)
    }

    private func after(_ outcomes: Installation.Outcome...) -> Installation {
        var installation = Installation(release(4))
        installation.begin(replacing: "winter", reachesCentre: true)
        for outcome in outcomes { installation.finishStep(outcome, at: 5000) }
        return installation
    }

    private func verify(_ signed: SignedRelease, root: RootDocument? = nil) throws -> Release {
        try Installation.verify(signed.encoded, root: root ?? channel.mesh.root, after: after())
    }

    @Test(arguments: [true, false])
    func `keeps an issue new for the same version, or after a halt`(wasHalted: Bool) {
        let issues: Set<String> = ["url_failing"]
        let remark: String = "new since the upgrade: url_failing"
        var again = Installation(release(6), after: after(.healthy), wasHalted: wasHalted)
        again.skip()
        #expect(again.remark(on: issues) == remark && again.remark(on: ["disk_low"]).isEmpty)

        var correction: Release = release(8)
        correction.message = "corrected"
        var next = Installation(correction, after: again, wasHalted: wasHalted)
        next.begin(replacing: again.version, reachesCentre: true, issues: issues)
        #expect(next.issuesBefore == issues)
        #expect(next.remark(on: issues) == (wasHalted ? remark : ""))
    }

    @Test func `reports the whole remedy for a local program that it has locked out`() {
        let undone = after(.healthy).undoing(
            isHalted: true, issues: ["requests_refused"], explanation: LoopbackWatch.failure)
        #expect(undone?.reason.hasSuffix(LoopbackWatch.failure) == true)
    }

    @Test func `is undone only after a halt, and only for a new issue of clients`() throws {
        let installed: Installation = after(.healthy)
        let issues: Set<String> = ["requests_refused"]
        #expect(installed.undoing(isHalted: false, issues: issues) == nil)
        #expect(installed.undoing(isHalted: true, issues: ["disk_low"]) == nil)
        var undone: Installation = try #require(installed.undoing(isHalted: true, issues: issues))
        undone.resume()
        #expect(undone.reportedPhase == .restoring)
        var migrated: Installation = undone
        migrated.finishStep(.exits, at: 0)
        #expect(migrated.phase == .reinstating)
        undone.finishStep(.healthy, at: 0)
        #expect(undone.reason.hasSuffix("requests_refused; restored winter"))
        #expect(undone.undoing(isHalted: true, issues: issues) == nil)
        let postponed: Installation = after(.offline, .exits, .healthy)
        #expect(postponed.undoing(isHalted: true, issues: issues)?.reportedPhase == .restoring)
    }

    @Test(arguments: [true, false])
    func `can undo a skipped release only if it repeats the installed one`(isRepeat: Bool) {
        var next: Release = release(6)
        if !isRepeat { next.message = "installed by hand" }
        var skipped = Installation(next, after: after(.healthy), wasHalted: true)
        skipped.skip()
        #expect(skipped.keepsPackages == isRepeat)
        #expect((skipped.undoing(isHalted: true, issues: ["url_failing"]) != nil) == isRepeat)
    }

    @Test func `accepts only the channel's own keys`() throws {
        #expect(try verify(channel.sign(release(6))) == release(6))
        #expect(throws: Installation.Refusal.invalid(.belowThreshold(1, of: 2))) {
            try verify(channel.sign(release(6), by: 1))
        }
        let menu = Channel(channel.mesh)
        #expect(throws: Installation.Refusal.otherChannel) {
            try verify(menu.sign(menu.release(6)))
        }
        let stranger = Channel(try TestMesh(name: "other"), name: UpgradeGate.channel)
        #expect(throws: Installation.Refusal.invalid(.badSignature)) {
            try verify(stranger.sign(release(6)))
        }
    }

    @Test func `takes only the listed releases of retired publish keys`() throws {
        let old: RootDocument = channel.mesh.root
        let kept: SignedRelease = channel.sign(release(6))
        let mark = SignedRelease.retirementMark(
            of: UpgradeGate.channel, epoch: kept.delegation.epoch)
        let rotated: RootDocument = try old.next(
            created: 1, threshold: old.current.threshold, roots: old.current.rootKeys,
            enrol: old.enrolKeys, revoke: old.revokeKeys,
            allowlist: Allowlist([mark, kept.allowlistEntry]), signers: channel.mesh.roots)
        #expect(try verify(kept, root: rotated) == kept.release)
        #expect(throws: Installation.Refusal.retiredKeys) {
            try verify(channel.sign(release(8)), root: rotated)
        }
        let fromTicket: RootDocument = try rotated.with(Allowlist([]))
        #expect(throws: Installation.Refusal.missingAllowlist) {
            try verify(channel.sign(release(8)), root: fromTicket)
        }
    }

    @Test func `refuses keys that a root rotation has dropped`() throws {
        let old: RootDocument = channel.mesh.root
        let key: SigningKey = TestMesh.key(77, 7)
        let rotated: RootDocument = try old.next(
            created: 1, threshold: 1, roots: [key.publicKey.id], enrol: old.enrolKeys,
            revoke: old.revokeKeys, allowlist: Allowlist([]), signers: channel.mesh.roots + [key])
        #expect(throws: Installation.Refusal.retiredKeys) {
            try verify(channel.sign(release(6)), root: rotated)
        }
    }

    @Test func `refuses an older release and a pre-signed rollback`() throws {
        var back: Release = release(5)
        back.rollbackOf = 2
        let rollback = try #require(channel.sign(release(4), rollback: back).rollback)
        for signed in [channel.sign(release(2)), rollback] {
            #expect(throws: Installation.Refusal.replay) { try verify(signed) }
        }
    }

    @Test(arguments: [Installation.Outcome.exits, .broken("x"), .unhealthy("x")])
    func `restores the previous package after a failure`(outcome: Installation.Outcome) {
        #expect(after().needsCentre && !after(outcome).needsCentre)
        #expect(after(outcome, .untouched("locked"), .broken("full")).phase == .restoring)
        #expect(after(outcome, .healthy).phase == .failed)
        #expect(after(outcome, .healthy).reason.hasSuffix("; restored winter"))
    }

    @Test func `goes back only from a version that an earlier release named`() {
        var last: Installation?
        for (number, version) in zip([2, 4, 6] as [UInt64], ["0.6.0", "0.7.0", "0.5.0"]) {
            var next: Release = release(number)
            next.message = version
            last = Installation(next, after: last)
        }
        #expect(["0.6.0", "0.7.0", "0.8.0"].map { last?.takesBack($0) } == [true, true, false])
        #expect(!Installation(release(2)).takesBack("0.6.0"))
    }

    @Test func `compares versions by their leading numbers`() {
        #expect(SoftwareVersion("0.9.0") < SoftwareVersion("0.10.0"))
        #expect(SoftwareVersion("0.5.0+1") == SoftwareVersion("0.5.0"))
    }

    @Test func `keeps the new package only if it may have migrated the data`() {
        #expect(after(.unhealthy("x"), .exits).phase == .reinstating)
        #expect(after(.unhealthy("x"), .exits, .healthy).phase == .failed)
        #expect(after(.broken("x"), .exits).phase == .failed)
    }

    @Test func `needs the centre for a version that lost it and cannot go back`() {
        #expect(after(.offline, .exits).needsCentre)
        #expect(after(.offline, .exits, .healthy).phase == .installed)
        #expect(after(.offline, .exits, .offline).phase == .failed)
    }

    @Test func `survives two power cuts, and blames the package for a third`() {
        var installation: Installation = after()
        for phase: Installation.Phase in [.installing, .installing, .restoring, .restoring] {
            installation.resume()
            #expect(installation.phase == phase)
        }
    }

    @Test func `retries later if apt changed nothing, even with a clock that was set back`() {
        let blocked: Installation = after(.untouched("locked"))
        #expect([5899, 5900, 0].map(blocked.needsPreparing(at:)) == [false, true, true])
    }

    @Test(arguments: [true, false])
    func `fails for an issue of clients only if that is new`(isNew: Bool) {
        var watch = StartWatch(needsCentre: true, issuesBefore: isNew ? [] : ["url_failing"])
        let seen: StartWatch.Observation = .ready(
            reachesCentre: true, issues: ["url_failing", "disk_low"])
        #expect(watch.observe(seen, restarts: 0, after: .zero) == nil)
        let expected: Installation.Outcome =
            isNew ? .unhealthy("it has the new issue url_failing") : .healthy
        #expect(watch.observe(seen, restarts: 0, after: .seconds(45)) == expected)
    }

    @Test func `is not blamed for a revoked or expired token, or a slow disk`() {
        let foreign: [String?] = ["token_revoked", "token_expired", "disk"]
        let possible: [String?] = [nil, "unauthorised", "tls_not_offered"]
        #expect(foreign.map(StepVerdict.canBring(cause:)) == [false, false, false])
        #expect(possible.map(StepVerdict.canBring(cause:)) == [true, true, true])
    }

    @Test func `is postponed by two outages of the WAN, and fails with a third`() {
        var installation: Installation = after()
        for isLast in [false, false, true] {
            #expect(installation.needsCentre)
            installation.finishStep(.offline, at: 0)
            #expect(installation.phase == .restoring)
            #expect(installation.reportedPhase == (isLast ? .restoring : .installing))
            installation.finishStep(.healthy, at: 0)
            #expect(installation.reportedPhase == (isLast ? .failed : .blocked))
            installation.begin(replacing: "winter", reachesCentre: false)
        }
        #expect(after(.offline, .exits, .healthy).phase == .installed)
    }

    @Test func `needs a server that stays ready`() {
        var watch = StartWatch(needsCentre: false)
        let outcomes: [Installation.Outcome?] = [(0, 0), (1, 30), (1, 74), (1, 75), (3, 77)].map {
            watch.observe(.ready(reachesCentre: false), restarts: $0.0, after: .seconds($0.1))
        }
        #expect(outcomes == [nil, nil, nil, .healthy, .exits])
    }

    @Test(arguments: [StartWatch.Observation.unready("hung"), .ready(reachesCentre: false)])
    func `gives up on a server that hangs or has lost the centre`(seen: StartWatch.Observation) {
        var watch = StartWatch(needsCentre: true)
        let outcomes: [Installation.Outcome] = [0, 599, 600].compactMap { (seconds: Int) in
            watch.observe(seen, restarts: 0, after: .seconds(seconds))
        }
        #expect(outcomes.map { after($0).phase } == [.restoring])
    }
}
