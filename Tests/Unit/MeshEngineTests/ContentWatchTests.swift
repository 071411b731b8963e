// SPDX-License-Identifier: Apache-2.0

import MeshContent
import MeshCore
import MeshHealth
import MeshTesting
import Testing

/// One site and the channel `web`, with release 1.1 and a newer release 1.2.
private struct Shop {
    private let member = RolloutMember(
        node: TestMesh.bytes(1, 7), site: "s1", groups: [], isCoordinator: false)
    private var watch = ContentWatch()
    var newer = Shop.release(2)
    var openStages: Set<Int> = [0]

    static func release(_ version: UInt64) -> Release {
        Release(
            channel: "web", number: ReleaseNumber(epoch: 1, version: version), audience: .all,
            manifest: .zero, manifestBytes: 1, totalBytes: 100, files: 1, created: 0)
    }

    /// Assesses the site at `seconds`, when it serves release 1.1 and reports the given progress.
    mutating func state(
        at seconds: Int64, _ phase: ChannelProgress.Phase, bytes: UInt64 = 0, reason: String = "",
        canProgress: Bool = true
    ) -> ChannelHealth.State? {
        let (older, now) = (Self.release(1), Instant(nanoseconds: seconds * 1_000_000_000))
        let status = ChannelProgress(
            channel: "web", active: older.number,
            target: phase == .active ? older.number : newer.number, phase: phase,
            storedBytes: bytes,
            totalBytes: 100, reason: reason)
        let channel = ContentWatch.Channel(
            "web", releases: [(older, [0]), (newer, openStages)], statuses: [member.node: status])
        watch.observe([channel], localTime: "2030-01-01T12:00", now: now)
        return watch.channels(of: member, canProgress: canProgress, upFor: nil, now: now).first?
            .state
    }
}

/// One site that is given a series of releases of the channel `web`, after release 1.1.
private struct BusyShop {
    private let member: RolloutMember = RolloutMember(
        node: TestMesh.bytes(1, 7), site: "s1", groups: [], isCoordinator: false)
    var watch: ContentWatch = ContentWatch()
    var releases: [Release] = [Shop.release(1)]
    var active: ReleaseNumber? = Shop.release(1).number
    private(set) var health: ChannelHealth?

    /// Publishes the releases up to `target`, and assesses the site while it reports on that one.
    @discardableResult
    mutating func state(
        at seconds: Int64, target: UInt64, bytes: UInt64,
        _ phase: ChannelProgress.Phase = .fetching,
        reason: String = ""
    ) -> ChannelHealth.State? {
        while UInt64(releases.count) < target {
            releases.append(Shop.release(UInt64(releases.count) + 1))
        }
        let now = Instant(nanoseconds: seconds * 1_000_000_000)
        let status = ChannelProgress(
            channel: "web", active: active, target: Shop.release(target).number, phase: phase,
            storedBytes: bytes, totalBytes: 100, reason: reason)
        let channel = ContentWatch.Channel(
            "web", releases: releases.map { (release: $0, openStages: Set([0])) },
            statuses: [member.node: status])
        watch.observe([channel], localTime: "2030-01-01T12:00", now: now)
        health = watch.channels(of: member, canProgress: true, upFor: nil, now: now).first
        return health?.state
    }
}

@Suite struct `A server that newer releases overtake` {
    @Test(arguments: [false, true])
    func `is behind from the first that it missed until it activates one`(isNew: Bool) {
        var shop = BusyShop()
        if isNew { shop.active = nil }
        #expect(shop.state(at: 0, target: 2, bytes: 70) == .updating)
        #expect(shop.state(at: 30, target: 3, bytes: 5) == .updating)
        #expect(shop.state(at: 60, target: 4, bytes: 6) == .behind)
        #expect(shop.state(at: 70, target: 4, bytes: 99) == .behind)
        #expect(shop.health?.issue(of: "s1/a")?.text(.reason)?.hasPrefix("since 1.2,") == true)
        shop.active = Shop.release(4).number
        #expect(shop.state(at: 80, target: 5, bytes: 1) == .updating)
        #expect(shop.state(at: 200, target: 5, bytes: 2) == .updating)
    }

    @Test func `is behind again a minute after a restart`() {
        var shop = BusyShop()
        shop.state(at: 0, target: 2, bytes: 70)
        #expect(shop.state(at: 60, target: 3, bytes: 5) == .behind)
        shop.watch = ContentWatch()
        shop.state(at: 100, target: 3, bytes: 0)
        #expect(shop.state(at: 160, target: 3, bytes: 9) == .behind)
    }

    @Test func `is not blamed for releases that it had no chance to download`() {
        var joined = BusyShop()
        joined.active = nil
        joined.state(at: 0, target: 9, bytes: 1)
        #expect(joined.state(at: 900, target: 9, bytes: 2) == .updating)

        var returned = BusyShop()
        returned.state(at: 0, target: 1, bytes: 100, .active)
        returned.state(at: 10, target: 9, bytes: 1)
        #expect(returned.state(at: 900, target: 9, bytes: 2) == .updating)

        var nightly = BusyShop()
        #expect(nightly.state(at: 0, target: 2, bytes: 0, reason: "content.hours") == .held)
        #expect(nightly.state(at: 900, target: 3, bytes: 0, reason: "content.hours") == .held)
        #expect(nightly.state(at: 9000, target: 3, bytes: 1) == .updating)
    }

    @Test func `is not blamed for the release that its probe refused`() {
        var shop = BusyShop()
        shop.state(at: 0, target: 2, bytes: 70)
        #expect(shop.state(at: 10, target: 2, bytes: 100, .refused) == .failed)
        #expect(shop.state(at: 900, target: 3, bytes: 1) == .updating)
    }

    @Test func `is not overtaken by a scheduled, staged or foreign release`() {
        var shop = BusyShop()
        shop.releases = (UInt64(1)...5).map { Shop.release($0) }
        shop.releases[2].activateAt = "2030-12-24T06:00"
        shop.releases[3].stages = [.sites(["pilot"]), .all]
        shop.releases[4].audience = .site("other")
        shop.state(at: 0, target: 2, bytes: 1)
        #expect(shop.state(at: 900, target: 2, bytes: 2) == .updating)
    }
}

/// A release is a set of files that rolls out to servers in stages. These tests check when a server
/// that lacks it counts as `updating`, as `held` (waiting for its stage or its download hours) or
/// as `behind`. A download may stall for a minute, and a scheduled wait may last 26 hours.
@Suite struct `The content assessment` {
    @Test func `gives a server a minute to hear of a release, unless it is unreachable`() {
        var shop = Shop()
        #expect(shop.state(at: 0, .active) == .updating)
        #expect(shop.state(at: 1, .active, canProgress: false) == .behind)
        #expect(shop.state(at: 59, .active) == .updating)
        #expect(shop.state(at: 60, .active) == .behind)
    }

    @Test func `accepts a download of any length while it makes progress`() {
        var shop = Shop()
        for step in 0..<20 {
            #expect(shop.state(at: Int64(step) * 50, .fetching, bytes: UInt64(step)) == .updating)
        }
        // The last progress was at 950 seconds, a minute earlier.
        #expect(shop.state(at: 1010, .fetching, bytes: 19) == .behind)
        #expect(shop.state(at: 1011, .fetching, bytes: 19, reason: "content.hours") == .held)
        #expect(shop.state(at: 1012, .failed) == .failed)
    }

    @Test func `waits a day for the download hours, also across releases that share files`() {
        var wait: DownloadWait?
        func isOverdue(hour: UInt64, bytes: UInt64, isOpen: Bool = false) -> Bool {
            let status = ChannelProgress(
                channel: "web", active: nil, target: Shop.release(hour < 25 ? 1 : 2).number,
                phase: bytes < 100 ? .fetching : .ready, storedBytes: bytes, totalBytes: 100,
                reason: bytes == 5 ? "no link" : "")
            wait = DownloadWait.next(
                after: wait, status: status, isWithinHours: isOpen, now: hour * 3600)
            return wait?.isOverdue(now: hour * 3600) == true
        }
        // The wait begins at hour 0, and the new release at hour 25 does not restart it.
        #expect(!isOverdue(hour: 0, bytes: 90) && !isOverdue(hour: 25, bytes: 0))
        // Five bytes stand for a stalled download, which stays overdue within the download hours.
        #expect(isOverdue(hour: 26, bytes: 4) && isOverdue(hour: 26, bytes: 5, isOpen: true))
        // Downloading within the hours ends the wait, and so does completion at 100 bytes.
        #expect(!isOverdue(hour: 27, bytes: 6, isOpen: true) && !isOverdue(hour: 52, bytes: 6))
        #expect(!isOverdue(hour: 60, bytes: 100) && !isOverdue(hour: 80, bytes: 0))
    }

    @Test func `counts a server as behind a minute after its rollout stage opens`() {
        var shop = Shop()
        shop.newer.stages = [.sites(["pilot"]), .all]
        #expect(shop.state(at: 0, .held) == .held)
        #expect(shop.state(at: 5000, .held, canProgress: false) == .held)
        shop.openStages = [0, 1]
        #expect(shop.state(at: 5001, .held) == .updating)
        #expect(shop.state(at: 5061, .held) == .behind)
    }

    @Test func `reports a stage that stays closed for 26 hours beyond its delay`() {
        var shop = Shop()
        shop.newer.stages = [.sites(["pilot"]), .sites(["second"]), .all]
        shop.newer.holdSeconds = 3600
        #expect(shop.state(at: 0, .held) == .held)
        #expect(shop.state(at: 27 * 3600 - 1, .held) == .held)
        #expect(shop.state(at: 27 * 3600, .held) == .behind)
        shop.openStages = [0, 1]
        #expect(shop.state(at: 28 * 3600, .held) == .held)
    }

    @Test func `allows for the time zone of a scheduled release`() {
        var shop = Shop()
        shop.newer.activateAt = "2030-01-02T06:00"
        #expect(shop.state(at: 0, .ready) == .scheduled)
        #expect(shop.state(at: 500_000, .ready) == .scheduled)
        shop.newer.activateAt = "2030-01-01T06:00"
        #expect(shop.state(at: 500_001, .ready) == .updating)
        #expect(shop.state(at: 530_000, .ready) == .updating)
        #expect(shop.state(at: 530_001, .ready, canProgress: false) == .unknown)
        // Time zones span 26 hours (93,600 seconds), which have passed since the release fell due.
        #expect(shop.state(at: 600_000, .ready) == .behind)
    }
}
