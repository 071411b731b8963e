// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshContent

/// `ContentRollout` decides which release (version) of published content a server downloads and
/// serves. These tests step it directly, through cases that the rollout simulation does not
/// generate. A probe is the health check after activation, and a stage is one wave of sites.
@Suite struct `A rollout` {
    private let channel: Channel
    private let time = RolloutTime(monotonic: Instant(nanoseconds: 0), local: "2030-01-01T12:00")

    init() throws { channel = Channel(try TestMesh()) }

    private func number(_ version: UInt64) -> ReleaseNumber {
        ReleaseNumber(epoch: 1, version: version)
    }

    private func files(_ version: UInt64) -> Digest { TestMesh.bytes(UInt8(version), 0) }

    private func record(_ version: UInt64) -> RolloutRecord {
        .release(channel.sign(channel.release(version, manifest: files(version))))
    }

    private func member(_ site: String, isCoordinator: Bool = false) -> RolloutMember {
        RolloutMember(
            node: TestMesh.bytes(UInt8(site.count), 1), site: site, groups: [],
            isCoordinator: isCoordinator)
    }

    /// A central server that serves version 4, and has the given versions on disk.
    private func restarted(
        stored: [UInt64], markers: [RolloutMarker: ReleaseNumber] = [:]
    ) -> ContentRollout {
        var disk = StoredChannel()
        (disk.active, disk.activeManifest) = (number(4), files(4))
        disk.manifests = Set(stored.map { files($0) })
        disk.markers = markers
        return ContentRollout(
            server: member("hq", isCoordinator: true),
            settings: RolloutSettings(keep: 2, peerTimeout: .seconds(60), hasProbe: true),
            disk: ["menu": disk])
    }

    @Test func `downloads the active release again if its files are gone`() {
        var rollout = restarted(stored: [])
        let effects = rollout.step(.records([record(4)]), at: time)
        #expect(effects.contains(.download(channel.release(4, manifest: files(4)), base: files(4))))
    }

    @Test func `reports what a failed download has stored, also if its retry is refused`() {
        var rollout = restarted(stored: [4])
        var release: Release = channel.release(6, manifest: files(6))
        release.totalBytes = 1000
        _ = rollout.step(.records([record(4), .release(channel.sign(release))]), at: time)
        let full = RolloutInput.downloadFailed(channel: "menu", manifest: files(6), reason: "full")
        _ = rollout.step(
            .downloadProgress(channel: "menu", manifest: files(6), bytes: 600, stall: nil), at: time
        )
        _ = rollout.step(full, at: time)
        #expect(rollout.channels["menu"]?.progress?.storedBytes == 600)
        let later = RolloutTime(
            monotonic: time.monotonic.advanced(by: .seconds(61)), local: time.local)
        let retry: [RolloutEffect] = rollout.step(.tick(sitePeers: [], fleet: []), at: later)
        #expect(retry.contains(.download(release, base: files(4))))
        _ = rollout.step(full, at: later)
        #expect(rollout.channels["menu"]?.progress?.phase == .failed)
        #expect(rollout.channels["menu"]?.progress?.storedBytes == 600)
    }

    @Test func `replaces a release signed under retired keys, even by a lower number`() {
        var rollout = restarted(stored: [2, 4])
        let effects = rollout.step(
            .records([record(2), .retired(channel: "menu", number(4))]), at: time)
        #expect(effects.contains(.activate(channel.release(2, manifest: files(2)))))
    }

    @Test
    func `returns to an earlier release if a resumed probe fails and no fallback was saved`() {
        // The marker says that version 4 has not passed its probe. Older servers saved no
        // `fallback` marker beside it.
        var rollout = restarted(stored: [2, 4], markers: [.unproven: number(4)])
        var effects = rollout.step(.records([record(2), record(4)]), at: time)
        // The probe of version 4 fails all five attempts, so the server returns to version 2.
        for run in UInt64(0)..<5 {
            #expect(effects.contains(.probe(channel: "menu", number(4), run: run)))
            let later = RolloutTime(
                monotonic: time.monotonic.advanced(by: .seconds(run + 1)), local: time.local)
            let failed = RolloutTime(
                monotonic: time.monotonic.advanced(by: .seconds(run)), local: time.local)
            effects = rollout.step(.probed(channel: "menu", run: run, .failed), at: failed)
            effects += rollout.step(.tick(sitePeers: [], fleet: []), at: later)
        }
        #expect(effects.contains(.activate(channel.release(2, manifest: files(2)))))
    }

    @Test func `does not wait for servers outside the audience before the next stage`() {
        var rollout = restarted(stored: [4])
        let (shop, outsider) = (member("shop"), member("other"))
        let release = channel.release(
            6, audience: .site("shop"), stages: [.sites(["shop", "other"]), .all])
        let status = ChannelProgress(
            channel: "menu", active: number(6), target: number(6), phase: .active, storedBytes: 1,
            totalBytes: 1)
        _ = rollout.step(
            .records([.release(channel.sign(release)), .status(shop.node, [status])]), at: time)
        let effects = rollout.step(.tick(sitePeers: [], fleet: [shop, outsider]), at: time)
        let opening = StageDecision(channel: "menu", release: number(6), stage: 1)
        #expect(effects.contains(.decide(opening)))
    }

    /// Each shard of the centre owns a range of site hashes, and votes when no site in its range
    /// delays the next stage. A vote is empty if the previous stage has no server in the range. A
    /// decision without a vote opens the stage.
    @Test func `opens a stage only when the votes of shards cover every site`() {
        var rollout = restarted(stored: [4])
        let (lower, upper) = (SiteRange(0...0x7fff), SiteRange(0x8000...0xffff))
        let release = channel.release(6, stages: [.sites(["s1"]), .all])
        func decision(_ range: SiteRange?, isEmpty: Bool = true) -> StageDecision {
            let vote = range.map { StageDecision.Vote(range: $0, isEmpty: isEmpty) }
            return StageDecision(channel: "menu", release: number(6), stage: 1, vote: vote)
        }
        func decisions(after record: RolloutRecord) -> [StageDecision] {
            _ = rollout.step(.records([record]), at: time)
            // Site s1 belongs to the other shard, so this shard ignores its missing status.
            return rollout.step(.tick(sitePeers: [], fleet: [member("s1")]), at: time)
                .compactMap { if case .decide(let decision) = $0 { decision } else { nil } }
        }
        // This shard owns the lower range, and votes that the first stage has no server there.
        _ = rollout.step(.owns([lower]), at: time)
        #expect(decisions(after: .release(channel.sign(release))) == [decision(lower)])
        #expect(decisions(after: .decision(decision(lower))).isEmpty)
        #expect(decisions(after: .decision(decision(upper, isEmpty: false))) == [decision(nil)])
        // A key is `stage/CHANNEL/EPOCH/VERSION/STAGE`, and a vote appends its range.
        #expect(StageDecision(key: "stage/menu/1/6/1/0000-7fff/empty") == decision(lower))
        #expect(StageDecision(key: "stage/menu/1/6/1/0000-7fff/other") == nil)
    }

    @Test(arguments: [false, true])
    func `opens the stage after an empty one once the hold time has passed`(isShard: Bool) {
        var rollout = restarted(stored: [4])
        var release: Release = channel.release(6, stages: [.sites(["pilto"]), .all])
        release.holdSeconds = 300
        func decisions(at seconds: Int) -> [StageDecision] {
            let now = RolloutTime(
                monotonic: time.monotonic.advanced(by: .seconds(seconds)), local: time.local)
            return rollout.step(.tick(sitePeers: [], fleet: [member("pilot")]), at: now)
                .compactMap { if case .decide(let decision) = $0 { decision } else { nil } }
        }
        if isShard { _ = rollout.step(.owns([.all]), at: time) }
        _ = rollout.step(.records([.release(channel.sign(release))]), at: time)
        #expect(decisions(at: 0).isEmpty)
        #expect(decisions(at: 299).isEmpty)
        if isShard {
            let vote = StageDecision(
                channel: "menu", release: number(6), stage: 1,
                vote: StageDecision.Vote(range: .all, isEmpty: true))
            #expect(decisions(at: 300) == [vote])
            _ = rollout.step(.records([.decision(vote)]), at: time)
        }
        #expect(
            decisions(at: 300) == [StageDecision(channel: "menu", release: number(6), stage: 1)])
    }

    @Test(arguments: [false, true])
    func `restarts the hold time once the fleet is known`(hasPilot: Bool) {
        var rollout = restarted(stored: [4])
        var release: Release = channel.release(6, stages: [.sites(["pilot"]), .all])
        release.holdSeconds = 300
        var fleet: [RolloutMember] = [member("hq", isCoordinator: true)]
        func opens(at seconds: Int) -> Bool {
            let now = RolloutTime(
                monotonic: time.monotonic.advanced(by: .seconds(seconds)), local: time.local)
            return rollout.step(.tick(sitePeers: [], fleet: fleet), at: now)
                .contains(.decide(StageDecision(channel: "menu", release: number(6), stage: 1)))
        }
        let status = ChannelProgress(
            channel: "menu", active: number(6), target: number(6), phase: .active, storedBytes: 1,
            totalBytes: 1)
        let records: [RolloutRecord] = [
            .release(channel.sign(release)), .status(member("pilot").node, [status]),
        ]
        _ = rollout.step(.records(records), at: time)
        _ = rollout.step(.refilling(true), at: time)
        #expect(!opens(at: 0))
        #expect(!opens(at: 900))
        _ = rollout.step(.refilling(false), at: time)
        #expect(!opens(at: 1000))
        if hasPilot { fleet.append(member("pilot")) }
        #expect(!opens(at: 1299))
        #expect(opens(at: 1300) == !hasPilot)
        #expect(opens(at: 1599))
    }

    @Test(arguments: [false, true])
    func `keeps partial files at an activation only for a download to come`(isOneToCome: Bool) {
        var rollout = restarted(stored: [4, 6])
        var scheduled: Release = channel.release(8, manifest: files(8))
        scheduled.activateAt = "2030-12-24T06:00"
        let later: [RolloutRecord] = isOneToCome ? [.release(channel.sign(scheduled))] : []
        _ = rollout.step(.records([record(4), record(6)] + later), at: time)
        let prunes: [Bool] = rollout.step(.activated(channel: "menu", error: nil), at: time)
            .compactMap { if case .prune(_, let kept) = $0 { kept.keepsPartial } else { nil } }
        #expect(prunes == [isOneToCome])
    }

    @Test func `reads only exact keys as stage decisions`() {
        #expect(StageDecision(key: "stage/menu/1/6/2")?.stage == 2)
        #expect(StageDecision(key: "stage/menu/1/6/halt")?.key == "stage/menu/1/6/halt")
        for key in ["stage/menu/1/6/stop", "stage/menu/1/06/2", "other/menu/1/6/2", "stage/menu"] {
            #expect(StageDecision(key: key) == nil)
        }
    }
}
