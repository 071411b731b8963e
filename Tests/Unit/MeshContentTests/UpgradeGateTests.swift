// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTesting
import Testing

@testable import MeshContent

/// Each test starts a central server of version 0.4.0 that has a content probe and release 1.2.
@Suite final class `An upgrade's rollout` {
    private let name: String = UpgradeGate.channel
    private let number: ReleaseNumber = ReleaseNumber(epoch: 1, version: 2)
    private let neighbour: NodeID = TestMesh.bytes(2, 1)
    private let channel: Channel
    private var rollout: ContentRollout
    private var now: Instant = Instant(nanoseconds: 0)

    private var progress: ChannelProgress? { rollout.channels[name]?.progress }

    init() throws {
        channel = Channel(try TestMesh(), name: name)
        var disk = StoredChannel()
        disk.manifests = [.zero]
        rollout = ContentRollout(
            server: RolloutMember(
                node: TestMesh.bytes(1, 1), site: "hq", groups: [], isCoordinator: true),
            settings: RolloutSettings(
                keep: 2, peerTimeout: .zero, hasProbe: true, version: "0.4.0"),
            disk: [name: disk])
        publish(2, version: "0.10.0")
    }

    @discardableResult
    private func step(_ input: RolloutInput) -> [RolloutEffect] {
        rollout.step(input, at: RolloutTime(monotonic: now, local: "2030-01-01T03:00"))
    }

    private func publish(_ number: UInt64, version: String, stages: [Stage] = []) {
        var release: Release = channel.release(number, channel: name, stages: stages)
        release.message = version
        step(.records([.release(channel.sign(release))]))
        step(.activated(channel: name, error: nil))
    }

    @discardableResult
    private func isDue(
        _ phase: Installation.Phase = .prepared, hours: String? = nil, hasStandby: Bool = false
    ) -> Bool {
        var checkIn = UpgradeGate.CheckIn()
        checkIn.release = number
        checkIn.phase = phase
        checkIn.hours = hours
        checkIn.neighbours = [neighbour]
        checkIn.hasLiveNeighbour = true
        checkIn.hasStandby = hasStandby
        step(.installer(checkIn))
        return rollout.channels[name]?.isUpgradeDue == true
    }

    /// Delivers the neighbour's status, and returns whether the rollout is halted for it.
    @discardableResult
    private func halts(on phase: ChannelProgress.Phase, _ reason: String) -> Bool {
        let status = ChannelProgress(
            channel: name, active: number, target: number, phase: phase, storedBytes: 1,
            totalBytes: 1, reason: reason)
        step(.records([.status(neighbour, [status])]))
        return step(.tick(sitePeers: [], fleet: []))
            .contains(.decide(StageDecision(channel: name, release: number, stage: nil)))
    }

    @Test(arguments: [
        (Installation.Phase.installing, ChannelProgress.Phase.ready), (.installed, .active),
        (.blocked, .failed), (.restoring, .refused), (.failed, .refused),
    ])
    func `reports the installer's verdict`(given: Installation.Phase, shown: ChannelProgress.Phase)
    {
        #expect(progress?.phase == .ready)
        #expect(!isDue(given))
        #expect(progress?.phase == shown)
        #expect(!rollout.isBusy)
    }

    @Test func `begins only within the hours, and never beside a standby`() {
        #expect(isDue() && isDue(hours: "22:00-03:01"))
        #expect(!isDue(hours: "02:00-03:00") && progress?.phase == .ready)
        #expect(!isDue(hours: "nights") && progress?.phase == .failed)
        #expect(!isDue(hasStandby: true) && progress?.phase == .failed)
    }

    @Test func `waits for a neighbour that died while installing`() {
        halts(on: .ready, "upgrade: installing")
        now = now.advanced(by: .seconds(86_400))
        #expect(!isDue())
        halts(on: .active, "upgrade: ")
        #expect(isDue())
    }

    @Test func `halts on a failure without stages, even before the centre says so`() {
        #expect(!halts(on: .failed, "upgrade: the disk is full") && isDue())
        #expect(halts(on: .refused, "upgrade: it does not start") && !isDue())
    }

    @Test(arguments: [ChannelProgress.Phase.active, .refused])
    func `takes no verdict from a version without an installer`(phase: ChannelProgress.Phase) {
        #expect(!halts(on: phase, ""))
        #expect(rollout.statuses[neighbour]?.first?.phase == .failed)
    }

    @Test func `names a host without an installer, unless it was upgraded by hand`() {
        now = now.advanced(by: .seconds(300))
        step(.tick(sitePeers: [], fleet: []))
        #expect(progress?.phase == .failed)
        publish(4, version: "0.4.0")
        #expect(progress?.phase == .active)
    }

    @Test(arguments: ["starting", ""])
    func `begins a stage's hold again after a restart`(interruption: String) {
        var release: Release = channel.release(2, channel: name, stages: [.sites(["york"]), .all])
        release.holdSeconds = 200
        let shop = RolloutMember(node: neighbour, site: "york", groups: [], isCoordinator: false)
        var coordinator = StageCoordinator()
        let opened: [Bool] = ["starting", "", interruption, ""].map { reason in
            now = now.advanced(by: .seconds(100))
            let status = ChannelProgress(
                channel: name, active: number, target: number,
                phase: reason.isEmpty ? .active : .ready, storedBytes: 1, totalBytes: 1,
                reason: reason)
            return !coordinator.decide(
                [(release, 1)], halts: [], fleet: [shop], statuses: [neighbour: [status]],
                recorded: [], at: now
            ).isEmpty
        }
        #expect(opened == [false, false, false, interruption.isEmpty])
    }

    /// Returns the stage that is opened, or nil for a halt, after each of the shop's reports.
    private func decisions(_ reports: [(reason: String, issues: Set<String>?)]) -> [[Int?]] {
        var release: Release = channel.release(2, channel: name, stages: [.sites(["york"]), .all])
        release.holdSeconds = 100
        var shop = RolloutMember(node: neighbour, site: "york", groups: [], isCoordinator: false)
        var coordinator = StageCoordinator()
        return reports.map { reason, issues in
            now = now.advanced(by: .seconds(100))
            shop.issues = issues
            let isInstalled: Bool = reason.isEmpty || reason.hasPrefix(UpgradeGate.newIssuesPrefix)
            let status = ChannelProgress(
                channel: name, active: number, target: number,
                phase: isInstalled ? .active : .ready, storedBytes: 1, totalBytes: 1,
                reason: reason)
            return coordinator.decide(
                [(release, 1)], halts: [], fleet: [shop], statuses: [neighbour: [status]],
                recorded: [], at: now
            ).map(\.stage)
        }
    }

    @Test func `halts for a new issue of clients, even if the installer missed it`() {
        let broken: Set<String> = ["url_failing"]
        let reports: [(String, Set<String>?)] = [
            ("preparing", []), ("installing", broken), ("", broken), ("", broken), ("", broken),
        ]
        #expect(decisions(reports) == [[], [], [], [], [nil]])
    }

    @Test func `begins the hold again after each issue that ends soon`() {
        let slow: Set<String> = ["requests_slow"]
        let issues: [Set<String>] = [[], slow, [], slow, [], []]
        #expect(decisions(issues.map { ("", $0) }) == [[], [], [], [], [], [1]])
    }

    @Test func `halts for an issue that only the installer knows to be new`() {
        var checkIn = UpgradeGate.CheckIn()
        checkIn.release = number
        checkIn.phase = .installed
        checkIn.reason = "new since the upgrade: url_failing"
        step(.installer(checkIn))
        #expect(progress?.phase == .active && progress?.reason == checkIn.reason)
        let report: (reason: String, issues: Set<String>?) = (checkIn.reason, ["url_failing"])
        #expect(decisions([report, report, report]) == [[], [], [nil]])
    }

    @Test func `opens a stage although stock is stranded`() {
        #expect(decisions([("", []), ("", ["stock_stranded"])]) == [[], [1]])
    }

    @Test func `opens a stage despite an earlier issue`() {
        let broken: Set<String> = ["url_failing"]
        #expect(decisions([("preparing", broken), ("", broken), ("", broken)]) == [[], [], [1]])
    }

    @Test func `opens no stage while a server is silent`() {
        #expect(decisions([("", []), ("", nil), ("", [])]) == [[], [], [1]])
    }

    @Test func `is not due during a pause, but still reports a failure`() {
        publish(4, version: UpgradeGate.pause, stages: [.group("holdfast.paused")])
        #expect(!isDue() && progress?.phase == .held)
        #expect(!isDue(.failed) && progress?.phase == .refused)
    }

    @Test func `yields to a later release until that is halted`() {
        publish(4, version: "0.11.0", stages: [.sites(["york"]), .all])
        #expect(!isDue())
        let later = ReleaseNumber(epoch: 1, version: 4)
        step(.records([.decision(StageDecision(channel: name, release: later, stage: nil))]))
        #expect(isDue())
    }
}
