// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTesting
import MeshTrust
import Testing

@testable import MeshContent

/// Each test starts a central server that keeps two releases. Its `records` survive a restart.
@Suite final class `The releases that sites still serve` {
    private let channel: Channel
    private let centre: RolloutMember = RolloutMember(
        node: TestMesh.bytes(1, 1), site: "hq", groups: [], isCoordinator: true)
    private var rollout: ContentRollout
    private var fleet: [RolloutMember] = []
    private var records: [RolloutRecord] = []
    private var offered: Set<Digest> = []
    private var latest: UInt64 = 0
    private var now: Instant = Instant(nanoseconds: 0)

    private var time: RolloutTime { RolloutTime(monotonic: now, local: "2030-01-01T12:00") }

    /// The versions that are stored and offered to peers.
    private var stored: [UInt64] {
        let manifests: Set<Digest> = rollout.channels["menu"]?.stored ?? []
        #expect(manifests == offered)
        return (1...latest).filter { manifests.contains(Self.files($0)) }
    }

    init() throws {
        channel = Channel(try TestMesh())
        rollout = Self.start(centre, StoredChannel())
        tick()
    }

    private static func files(_ version: UInt64) -> Digest { TestMesh.bytes(UInt8(version), 0) }

    private static func start(_ server: RolloutMember, _ disk: StoredChannel) -> ContentRollout {
        ContentRollout(
            server: server, settings: RolloutSettings(keep: 2, peerTimeout: .zero, hasProbe: false),
            disk: ["menu": disk])
    }

    private func step(_ input: RolloutInput) {
        let time: RolloutTime = self.time
        for effect in rollout.step(input, at: time) {
            switch effect {
            case .offer(let manifest, _): offered.insert(manifest)
            case .prune(_, let retention): offered.subtract(retention.dropped)
            case .activate: step(.activated(channel: "menu", error: nil))
            default: break
            }
        }
    }

    private func tick(after seconds: Int = 0) {
        now = now.advanced(by: .seconds(seconds))
        step(.tick(sitePeers: [], fleet: rollout.needsFleet(at: time) ? fleet + [centre] : []))
    }

    private func publish(through version: UInt64, bytes: UInt64 = 100) {
        while latest < version {
            latest += 1
            var release: Release = channel.release(latest, manifest: Self.files(latest))
            release.totalBytes = bytes
            let record: RolloutRecord = .release(channel.sign(release))
            records.append(record)
            step(.records([record]))
            step(.stored(channel: "menu", manifest: release.manifest))
        }
    }

    /// Delivers the status of a site's only server, which serves `version` and may have a next one.
    private func report(_ site: String, serves version: UInt64, ready next: UInt64? = nil) {
        if !fleet.contains(where: { $0.site == site }) {
            let node: NodeID = TestMesh.bytes(UInt8(fleet.count + 2), 1)
            fleet.append(RolloutMember(node: node, site: site, groups: [], isCoordinator: false))
        }
        let status = ChannelProgress(
            channel: "menu", active: ReleaseNumber(epoch: 1, version: version),
            target: ReleaseNumber(epoch: 1, version: next ?? version),
            phase: next == nil ? .active : .ready, storedBytes: 1, totalBytes: 1)
        for member in fleet where member.site == site {
            records.append(.status(member.node, [status]))
            step(.records([.status(member.node, [status])]))
        }
        tick()
    }

    @Test func `outlast a hundred newer ones, and go without another`() {
        publish(through: 1)
        report("york", serves: 1)
        publish(through: 2)
        report("york", serves: 2)
        publish(through: 102)
        #expect(stored == [2, 101, 102])
        report("york", serves: 102)
        tick(after: 60)
        #expect(stored == [101, 102])
    }

    @Test func `include one that an offline site may have activated since`() {
        publish(through: 2)
        report("york", serves: 1, ready: 2)
        publish(through: 9)
        #expect(stored == [1, 2, 8, 9])
    }

    @Test func `do not count a server that left, is at the centre or is another shard's`() {
        for (index, site) in ["hq", "s1", "york"].enumerated() {
            publish(through: UInt64(index + 1))
            report(site, serves: UInt64(index + 1))
        }
        publish(through: 9)
        #expect(stored == [2, 3, 8, 9])
        fleet.removeLast()
        tick(after: 60)
        #expect(stored == [2, 8, 9])
        step(.owns([SiteRange(0...0x7fff)]))
        tick(after: 60)
        #expect(stored == [8, 9])
    }

    @Test func `survive a restart, even if the statuses are read after the releases`() {
        publish(through: 1)
        report("york", serves: 1)
        publish(through: 9)
        var disk = StoredChannel()
        disk.active = ReleaseNumber(epoch: 1, version: 9)
        disk.activeManifest = Self.files(9)
        disk.manifests = offered.union([Self.files(5)])
        rollout = Self.start(centre, disk)
        step(.records(records.filter { if case .release = $0 { true } else { false } }))
        step(.records(records))
        tick()
        #expect(stored == [1, 8, 9])
    }

    @Test(arguments: [(UInt64(100), 8), (UInt64(400) << 20, 2), (UInt64(10) << 30, 2)])
    func `are limited in number and size, and the most served stay`(bytes: UInt64, limit: Int) {
        publish(through: 1, bytes: bytes)
        report("york", serves: 1)
        for version in UInt64(1)...12 {
            publish(through: version, bytes: bytes)
            report("s\(version)", serves: version)
        }
        publish(through: 20, bytes: bytes)
        #expect(stored.count == limit + 2)
        #expect(stored.contains(1) && stored.contains(12))
    }

    @Test func `are evicted for space, but last`() {
        publish(through: 1)
        report("york", serves: 1)
        publish(through: 9)
        #expect(rollout.evictable(at: time).map(\.number.version) == [8, 1])
        step(.evict(channel: "menu", manifests: [Self.files(1)]))
        #expect(stored == [8, 9])
    }
}
