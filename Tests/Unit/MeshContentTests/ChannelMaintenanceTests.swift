// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshContent

/// A content release can be scheduled for a time, so a wrong clock could activate it early.
///
/// `ScheduleClock` therefore derives two times from the host's clock and its peers' clocks. A
/// release is activated once `now` reaches its time. An active release is reverted if its time is
/// still after `latestPossible`, the upper bound of the true time; nil reverts nothing.
@Suite struct `The clock for scheduled releases` {
    private let trueTime: Int64 = 1_800_000_000
    private let day: Int64 = 86_400

    /// A clock on a host whose releases were signed between 100 days and one day ago.
    ///
    /// `evidence` is what peers report: `.overruled` if the centre or a majority disagrees with the
    /// host, `.dispute` if only others do, and `.absent` if there is no report. An offset is
    /// positive if the peers are ahead.
    private func clock(_ hostTime: Int64, _ evidence: ScheduleClock.Evidence) -> ScheduleClock {
        ScheduleClock(own: hostTime, evidence, signed: (trueTime - 100 * day)...(trueTime - day))
    }

    @Test func `follows peers that overrule it, but not far into the future`() {
        #expect(clock(trueTime + 400 * day, .overruled(offset: -400 * day)).now == trueTime)
        #expect(clock(0, .overruled(offset: trueTime)).now == trueTime)
        #expect(clock(trueTime - 10_800, .overruled(offset: 10_800)).now == trueTime)
        #expect(clock(trueTime, .overruled(offset: 400 * day)).now == trueTime)
    }

    @Test func `activates by the earlier of two disputed clocks and reverts by the later`() {
        let (fast, accurate) = (
            clock(trueTime + day, .dispute(offset: -day)), clock(trueTime, .dispute(offset: day))
        )
        #expect(fast.now == trueTime && accurate.now == trueTime)
        #expect(fast.latestPossible == trueTime + day && accurate.latestPossible == trueTime + day)
    }

    @Test func `reverts no activation if it shows a time before the releases were signed`() {
        #expect(clock(0, .absent).latestPossible == nil)
        #expect(clock(trueTime - 50 * day, .absent).latestPossible == nil)
        #expect(clock(0, .agreement).latestPossible == nil)
        #expect(clock(trueTime, .overruled(offset: -trueTime)).latestPossible == trueTime)
        #expect(clock(trueTime, .absent).latestPossible == trueTime)
    }

    @Test func `neither activates nor reverts while peers may still respond`() {
        #expect(
            !clock(trueTime, .pending).mayActivate
                && clock(trueTime, .pending).latestPossible == nil)
    }
}

/// Tests which stored releases of a content channel are evicted or reverted, and which file names
/// count as immutable. The clock shows 12:00, and the true time is at most 12:05.
@Suite struct `Channel maintenance` {
    private let channel: Channel
    private let time = RolloutTime(
        monotonic: Instant(nanoseconds: 0), local: "2030-01-01T12:00",
        latestPossible: "2030-01-01T12:05")

    init() throws { channel = Channel(try TestMesh()) }

    /// `time` is the local time of activation. An empty `time` activates the release immediately.
    private func release(_ version: UInt64, at time: String = "", to audience: Audience = .all)
        -> Release
    {
        var release = channel.release(
            version, audience: audience, manifest: TestMesh.bytes(UInt8(version), 0))
        release.activateAt = time
        return release
    }

    /// Starts a server that has stored these releases. Each rolls back to the one before it.
    /// A coordinator is a server that directs the rollout, and so stores every site's releases.
    private func start(
        _ releases: [Release], active: Release, isCoordinator: Bool = false
    ) -> (rollout: ContentRollout, effects: [RolloutEffect]) {
        var disk = StoredChannel()
        (disk.active, disk.activeManifest) = (active.number, active.manifest)
        disk.manifests = Set(releases.map(\.manifest))
        var rollout = ContentRollout(
            server: RolloutMember(
                node: TestMesh.bytes(1, 1), site: "s1", groups: [], isCoordinator: isCoordinator),
            settings: RolloutSettings(keep: 9, peerTimeout: .seconds(60), hasProbe: false),
            disk: ["menu": disk])
        let records = releases.indices.map { index -> RolloutRecord in
            .release(channel.sign(releases[index], rollback: index > 0 ? releases[index - 1] : nil))
        }
        let effects = rollout.step(.records(records), at: time)
        return (rollout, effects)
    }

    @Test func `evicts past and replaced releases, but no rollback or scheduled one`() {
        // Version 6 is active and 12 will follow it. An operator could roll them back to 4 and 10,
        // so those stay too. Version 2 is past, and 8 is replaced by 12 before it ever activates.
        let past = [release(2), release(4), release(6)]
        let scheduled = [8, 10, 12].map { release($0, at: "2030-12-24T06:00") }
        let rollout = start(past + scheduled, active: past[2]).rollout
        #expect(rollout.evictable(at: time).map(\.number.version) == [2, 8])
    }

    @Test func `keeps at a coordinator what another site still needs`() {
        // Site a needs version 6, site b needs 12 and its rollback 10, and all others need 4.
        let releases =
            [release(2), release(4), release(6, to: .site("a"))]
            + [8, 10, 12].map { release($0, to: .site("b")) }
        let rollout = start(releases, active: releases[5], isCoordinator: true).rollout
        #expect(rollout.evictable(at: time).map(\.number.version) == [2, 8])
    }

    @Test func `reverts an early activation unless it is within the clock margin`() {
        let (due, early) = (release(2), release(4, at: "2030-01-01T12:06"))
        #expect(start([due, early], active: early).effects.contains(.activate(due)))
        #expect(start([early], active: early).effects.contains(.deactivate(channel: "menu")))
        let close = release(4, at: "2030-01-01T12:05")
        #expect(!start([due, close], active: close).effects.contains(.activate(due)))
    }

    @Test(arguments: [
        "main.3f9a1c7e.js", "assets/index-BxK3_a9Z.css", "index-BxK3_a9Z.js.map", "123456.js",
        "img/logo-Dk2mQx7a.png", "3f9a1c7e/logo.png",
    ])
    func `recognises a content hash in a file name`(path: String) {
        #expect(Fingerprint.isPresent(in: path))
    }

    @Test(arguments: [
        "app.js", "menu-20261224.pdf", "menu-Summer24.pdf", "offer.3f9a1c7e.html", "3f9a1c7e", "",
    ])
    func `finds no content hash in other file names`(path: String) {
        #expect(!Fingerprint.isPresent(in: path))
    }
}
