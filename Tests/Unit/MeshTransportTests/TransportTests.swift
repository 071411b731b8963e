// SPDX-License-Identifier: Apache-2.0

import Foundation
@testable import Mesh
import MeshCore
import MeshCrypto
import MeshLink
internal import MeshStore
import MeshTesting
@testable import MeshTransport
import MeshTrust
import NIOCore
import NIOPosix
import Synchronization
import Testing

extension DataDirectory.Identity {
    fileprivate var link: LinkIdentity {
        LinkIdentity(
            certificate: certificate, key: linkKey, root: root, secrets: secrets, version: "9")
    }
}

/// Records the callbacks of a port.
private final class CallbackRecorder: Sendable {
    let connection = Mutex<LinkConnection?>(nil)
    let reason = Mutex<String?>(nil)

    var callbacks: LinkCallbacks {
        LinkCallbacks(
            established: { connection, _ in self.connection.withLock { $0 = connection } },
            message: { _, _ in },
            closed: { _, _, reason in self.reason.withLock { $0 = reason } },
            newRoot: { _ in })
    }
}

/// A peer that completes the handshake with a valid certificate, and then stops reading.
private final class StalledPeer: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private var machine: LinkMachine

    init(_ identity: LinkIdentity) {
        machine = LinkMachine(
            identity: identity, isInitiator: true, expecting: nil,
            ephemeral: AgreementKey(secret: TestMesh.bytes(3, 3)))
    }

    func channelActive(context: ChannelHandlerContext) {
        let bytes = machine.opening()
        context.writeAndFlush(NIOAny(context.channel.allocator.buffer(bytes: bytes)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = Array(unwrapInboundIn(data).readableBytesView)
        for event in (try? machine.receive(bytes)) ?? [] {
            switch event {
            case .send(let bytes):
                context.writeAndFlush(
                    NIOAny(context.channel.allocator.buffer(bytes: bytes)), promise: nil)
            case .established, .transferringRoot:
                _ = context.channel.setOption(.autoRead, value: false)
            case .message, .newRoot, .ended: break
            }
        }
    }
}

/// Connects a `StalledPeer` to a real `LinkPort` on loopback, to check that it cannot tie up the
/// server's handshake slots or memory.
@Suite struct `A peer` {
    @Test(.timeLimit(.minutes(10)))
    func `that downloads the root document slowly does not block others`() async throws {
        let (mesh, group) = (try TestMesh(), MultiThreadedEventLoopGroup.singleton)
        let own = mesh.identity("a")
        // The server has one handshake slot, and a large new root document (the mesh's trust
        // anchor) that it must send to every peer.
        let root = try mesh.rotated(
            allowlist: (0..<40_000).map { Blake2b.hash(Array("\($0)".utf8)) })
        var limits = LinkPort.Limits()
        limits.halfOpen = 1
        let sink = CallbackRecorder()
        let port = LinkPort(
            group: group,
            identity: LinkIdentity(
                certificate: own.certificate, key: own.linkKey, root: root, secrets: own.secrets,
                version: "9"), callbacks: sink.callbacks, limits: limits)
        let listener = try await port.listen(host: "127.0.0.1", port: 0)[0]
        let target = try #require(listener.localAddress)
        let identity = mesh.identity("b", site: "s2").link
        // The first peer stops reading as soon as the document starts to arrive.
        let slow = try await ClientBootstrap(group: group).channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandler(StalledPeer(identity))
            }
        }.connect(to: target).get()
        while try await slow.getOption(.autoRead).get() {
            try await Task.sleep(for: .milliseconds(5))
        }
        // A second peer must still receive the document, which has version 2.
        let other = LinkPort(
            group: group, identity: identity, callbacks: CallbackRecorder().callbacks)
        let address = try #require(Address(host: "127.0.0.1", port: UInt16(target.port ?? 0)))
        var outcome: LinkError?
        for _ in 0..<100 where outcome != .rootWasTaken(2) {
            try await Task.sleep(for: .milliseconds(50))
            do throws(DialError) { try await other.dial(address, known: nil) } catch {
                outcome = error.linkError
            }
        }
        #expect(outcome == .rootWasTaken(2))
        try await slow.close().get()
        try await listener.close().get()
    }

    @Test func `that never reads is disconnected at its memory limit`() async throws {
        let mesh = try TestMesh()
        let sink = CallbackRecorder()
        let group = MultiThreadedEventLoopGroup.singleton
        var limits = LinkPort.Limits()
        limits.connection.bytesWaiting = 1 << 20
        let port = LinkPort(
            group: group, identity: mesh.identity("a").link, callbacks: sink.callbacks,
            limits: limits)
        let listeners = try await port.listen(host: "127.0.0.1", port: 0)
        let identity = mesh.identity("b", site: "s2").link
        let peer = try await ClientBootstrap(group: group).channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandler(StalledPeer(identity))
            }
        }.connect(host: "127.0.0.1", port: try #require(listeners.first?.localAddress?.port)).get()

        while sink.connection.withLock({ $0 }) == nil {
            try await Task.sleep(for: .milliseconds(5))
        }
        let connection = try #require(sink.connection.withLock { $0 })
        let message = LinkMessage.commits([UInt8](repeating: 7, count: 60_000)).encoded
        var sent = 0
        while sink.reason.withLock({ $0 }) == nil, sent < 4_000 {
            connection.send([message])
            sent += 1
            try await Task.sleep(for: .milliseconds(1))
        }
        #expect(sink.reason.withLock { $0 } == "the peer stopped reading")
        try await peer.close().get()
        for listener in listeners { try await listener.close().get() }
    }
}

@Suite struct `A datagram port` {
    // The limit includes the wait for a thread, which the other tests can hold for minutes.
    @Test(.timeLimit(.minutes(10)))
    func `keeps sending after a send error`() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let (received, sink) = AsyncStream.makeStream(of: [UInt8].self)
        let sender = try await DatagramPort.open(group: group, host: "127.0.0.1", port: 0) { _, _ in
        }
        let receiver = try await DatagramBootstrap(group: group).channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let handler = DatagramHandler { sink.yield(Array($0.data.readableBytesView)) }
                try channel.pipeline.syncOperations.addHandler(handler)
            }
        }.bind(host: "127.0.0.1", port: 0).get()
        let other = try #require(receiver.localAddress?.port)
        // A broadcast fails without SO_BROADCAST, which stands in for an unreachable network.
        sender.send([1], to: try SocketAddress(ipAddress: "255.255.255.255", port: other))
        sender.send([2], to: try SocketAddress(ipAddress: "::1", port: other))
        #expect(sender.unsent == 2)
        sender.send([3], to: try SocketAddress(ipAddress: "127.0.0.1", port: other))
        #expect(await received.first { _ in true } == [3])
        #expect(sender.unsent == 2)
        await sender.close()
        try await receiver.close().get()
        try await group.shutdownGracefully()
    }
}

@Suite struct `A beacon's source` {
    @Test(arguments: ["224.0.0.1", "239.255.73.74", "255.255.255.255", "0.0.0.0", "ff02::1"])
    func `is never dialled unless it is a unicast address`(source: String) throws {
        let address = try SocketAddress(ipAddress: source, port: 7375)
        #expect(HostPort.dialable(address, port: 7374) == nil)
    }

    @Test func `is local only if it is in the network of an interface`() throws {
        // No host has an address in the documentation ranges (RFC 5737).
        let interfaces = ["203.0.113.7", "2001:db8::7", "fe80::1", "127.0.0.1"].map { text in
            (try? SocketAddress(ipAddress: text, port: 1)).flatMap(BeaconPort.interface)
        }
        // A link-local IPv6 address without a scope ID matches no interface.
        #expect(interfaces == [nil, nil, nil, "lo"])
    }

    @Test func `is dialled at the port named in the beacon`() throws {
        let address = try SocketAddress(ipAddress: "192.0.2.7", port: 7375)
        #expect(HostPort.dialable(address, port: 9) == "192.0.2.7:9")
    }
}

@Suite struct `The log of rejected peers` {
    @Test func `keeps an entry for ten minutes after its last rejection`() {
        var log = DiscoveryLog()
        let begin = Instant(nanoseconds: 0)
        log.recordRejection("10.0.0.1", "wrong_mesh", reason: "another secret", at: begin)
        log.recordRejection(
            "10.0.0.1", "wrong_mesh", reason: "another secret",
            at: begin.advanced(by: .seconds(500)))
        log.expire(at: begin.advanced(by: .seconds(1_100)))
        #expect(log.rejected.map(\.count) == [2])
        log.expire(at: begin.advanced(by: .seconds(1_101)))
        #expect(log.rejected.isEmpty)
    }

    @Test func `keeps repeated rejections when single ones overflow it`() {
        var log = DiscoveryLog()
        let now = Instant(nanoseconds: 0)
        for _ in 0..<2 {
            log.recordRejection("often", "wrong_mesh", reason: "another secret", at: now)
        }
        for host in 0..<100 {
            log.recordRejection("h\(host)", "wrong_mesh", reason: "another secret", at: now)
        }
        #expect(log.rejected.count == DiscoveryLog.rejectedMax)
        #expect(log.rejected.contains { $0.host == "often" && $0.count == 2 })
        #expect(log.overflow == 101 - UInt64(DiscoveryLog.rejectedMax))
    }
}

@Suite struct `A flood of beacons` {
    @Test func `is limited to 500 authentications per second`() {
        var budget = DatagramLimiter(perSecond: 500)
        var accepted = 0
        for index: Int64 in 0..<100_000 where budget.take(at: .init(nanoseconds: 100_000 * index)) {
            accepted += 1
        }
        // Ten seconds allow the initial burst of 500, plus 500 for each second.
        #expect((5_000...5_510).contains(accepted))
    }
}
