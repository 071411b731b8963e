// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshTesting
import Testing

@testable import MeshContent

/// Server 0 is the centre, and server 1 a shop's gateway behind a line of 2 Mbit/s.
@Suite struct `Downloads that share a line` {
    enum Competitor: CaseIterable { case film, rateLimitedFilm, largeManifest }

    private let world: ContentWorld

    init() throws {
        world = try ContentWorld()
        world.line = (250_000, .milliseconds(30))
        _ = world.add("hq", central: true)
        _ = world.add("s1")
    }

    private func film(megabytes: Int) -> [[UInt8]] {
        (0..<(megabytes * 16)).map { [UInt8](repeating: UInt8($0), count: 64 << 10) }
    }

    private func startFilm(megabytes: Int) throws -> Digest {
        let chunks: [[UInt8]] = film(megabytes: megabytes)
        let manifest: Digest = try world.servers[0].store.publish(chunked: ["film": chunks])
        world.offer(0, manifest)
        world.download(1, manifest)
        return manifest
    }

    @Test(arguments: Competitor.allCases)
    func `deliver every version of a page within four seconds`(beside: Competitor) throws {
        world.link(0, 1)
        let large: Digest
        if beside == .largeManifest {
            let bytes: [UInt8] = Array(repeating: 0, count: 8 << 20)
            large = Manifest.id(ofManifest: bytes)
            world.servers[0].store.manifests[large] = bytes
            world.offer(0, large)
            world.download(1, large)
        } else {
            if beside == .rateLimitedFilm { world.servers[1].exchange.wanBytesPerSecond = 100_000 }
            large = try startFilm(megabytes: 12)
        }
        var old: Digest?
        for version in 1...8 as ClosedRange<UInt64> {
            world.run(for: .milliseconds(370))
            let files: [String: [UInt8]] = ["index.html": randomBytes(2_000, seed: version)]
            let page: Digest = try world.servers[0].store.publish(files)
            world.offer(0, page)
            world.download(1, page, old: old)
            let hasArrived: Bool = world.run(for: .seconds(4)) {
                world.servers[1].complete.contains(page)
            }
            #expect(hasArrived)
            old = page
        }
        let arrived: UInt64 = try #require(world.servers[1].exchange.downloads[large])
        #expect((250_000..<8_000_000).contains(arrived))
    }

    @Test func `lose little when a correction replaces the release`() throws {
        let chunks: [[UInt8]] = film(megabytes: 10)
        world.link(0, 1)
        var current: Digest = Digest.zero
        for version in 0..<5 as Range<UInt8> {
            world.servers[1].exchange.forget(current)
            current = try world.servers[0].store.publish(
                chunked: ["film": chunks, "index.html": [[version]]])
            world.offer(0, current)
            world.download(1, current)
            world.run(for: .seconds(7))
        }
        let hasArrived: Bool = world.run(for: .seconds(20)) {
            world.servers[1].complete == [current]
        }
        #expect(hasArrived && world.wanBytes < (11 << 20))
    }

    @Test func `take from a neighbour what it has from an earlier release`() throws {
        let neighbour: Int = world.add("s1")
        let chunks: [[UInt8]] = film(megabytes: 2)
        _ = try world.servers[neighbour].store.publish(chunked: ["trailer": chunks])
        world.link(0, 1)
        world.link(1, neighbour)
        let manifest: Digest = try startFilm(megabytes: 3)
        world.download(neighbour, manifest)
        world.run(for: .seconds(10))
        #expect(world.servers[1].complete == [manifest])
        // A megabyte is new, and two chunks are requested before the neighbour's offer arrives.
        #expect(world.wanBytes < (1 << 20) + 140_000)
    }

    @Test(arguments: [false, true])
    func `call a release incomplete only at the gateway, and if chunks are lost`(areLost: Bool)
        throws
    {
        let neighbour: Int = world.add("s1")
        if !areLost { world.line = (4_000, .milliseconds(30)) }
        world.link(0, 1)
        world.link(1, neighbour)
        let manifest: Digest = try startFilm(megabytes: 1)
        if areLost { world.servers[0].store.chunks[manifest] = [:] }
        world.download(neighbour, manifest)
        world.run(for: .seconds(5))
        let atGateway = DownloadObstacle(manifest, in: world.servers[1].exchange)
        let atNeighbour = DownloadObstacle(manifest, in: world.servers[neighbour].exchange)
        #expect(atGateway.description.hasPrefix(areLost ? "incomplete" : "waiting"))
        #expect(atNeighbour == .awaitingGateway)
    }

    @Test func `remember the latest offers of releases that are not wanted yet`() {
        var inventory = PeerInventory()
        let releases: [Digest] = (0..<20 as Range<UInt8>).map { TestMesh.bytes($0, 0) }
        for release in releases { _ = inventory.add(.parts([0..<1]), of: release, wanted: [:]) }
        #expect(Set(inventory.offers.keys) == Set(releases.suffix(16)))
    }
}

/// A WAN peer that sends its responses in order, each of at least 32 KiB.
private struct Sender {
    private(set) var window: RequestWindow = RequestWindow(isLAN: false, tuning: ContentTuning())
    private var now: Instant = Instant(nanoseconds: 0)
    private var busyUntil: Instant = Instant(nanoseconds: 0)
    private var responses: [(id: UInt32, bytes: Int, at: Instant)] = []
    private var lastID: UInt32 = 0

    /// Returns the share of the line that was used, and the longest wait beyond the round trip.
    @discardableResult
    mutating func run(seconds: Double, rate: Double, roundTrip: Double) -> (
        share: Double, wait: Double
    ) {
        let end: Instant = now.advanced(by: .seconds(seconds))
        var bytes: Int = 0
        var wait: Double = 0
        while now < end {
            window.recordProgress(at: now)
            _ = window.tick(now)
            while window.isOpen(to: Digest.zero) {
                let size: Int = max(window.requestBytes, 32 << 10)
                let request = RequestWindow.Request(
                    manifest: Digest.zero, subject: .chunks([]), byteCount: size, sentAt: now)
                lastID += 1
                window.add(request, id: lastID)
                let earliest: Instant = now.advanced(by: .seconds(roundTrip))
                wait = max(wait, busyUntil.since(earliest).seconds)
                busyUntil = max(busyUntil, earliest).advanced(by: .seconds(Double(size) / rate))
                responses.append((lastID, size, busyUntil))
            }
            let response = responses.removeFirst()
            now = response.at
            bytes += response.bytes
            _ = window.complete(response.id, at: now)
        }
        return (Double(bytes) / rate / seconds, wait)
    }
}

@Suite struct `The request window between sites` {
    @Test(arguments: [8e3, 32e3, 250e3, 2.5e6], [0.001, 0.05, 0.6])
    func `keeps the sender supplied and its queue short`(rate: Double, roundTrip: Double) {
        var sender = Sender()
        sender.run(seconds: 10, rate: rate, roundTrip: roundTrip)
        let result = sender.run(seconds: 120, rate: rate, roundTrip: roundTrip)
        #expect(result.share > 0.85)
        #expect(result.wait < max(0.6, 100_000 / rate))
    }

    @Test func `makes large requests on a fast link within a second`() {
        var sender = Sender()
        sender.run(seconds: 1, rate: 100_000_000, roundTrip: 0.001)
        #expect(sender.window.requestBytes == 256 << 10)
    }

    @Test func `follows a round trip that rises to two seconds and falls again`() {
        var sender = Sender()
        sender.run(seconds: 30, rate: 250_000, roundTrip: 0.05)
        sender.run(seconds: 60, rate: 250_000, roundTrip: 2)
        let loaded = sender.run(seconds: 180, rate: 250_000, roundTrip: 2)
        sender.run(seconds: 60, rate: 250_000, roundTrip: 0.05)
        let free = sender.run(seconds: 30, rate: 250_000, roundTrip: 0.05)
        #expect(loaded.share > 0.8 && free.wait < 0.6)
    }

    @Test func `shortens the queue again after the line has slowed down`() {
        var sender = Sender()
        sender.run(seconds: 10, rate: 12_000_000, roundTrip: 0.05)
        sender.run(seconds: 120, rate: 250_000, roundTrip: 0.05)
        let slow = sender.run(seconds: 30, rate: 250_000, roundTrip: 0.05)
        #expect(slow.share > 0.9 && slow.wait < 0.6)
    }
}
