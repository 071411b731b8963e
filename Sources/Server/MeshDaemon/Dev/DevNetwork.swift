// SPDX-License-Identifier: Apache-2.0

import NIOCore
import NIOPosix
import Synchronization

/// Carries the links of a development mesh, so that a site's WAN can be cut without root.
///
/// Each site has an HTTP CONNECT proxy as its `mesh.proxy`. A relay in front of the centre would
/// not suffice, because servers also dial the addresses that they learn by gossip.
final class DevNetwork: Sendable {
    typealias Connection = NIOAsyncChannel<ByteBuffer, ByteBuffer>
    typealias Proxy = NIOAsyncChannel<Connection, Never>

    private struct State {
        var offline: Set<String> = []
        /// The open tunnels, each with the sites whose WAN it crosses.
        var tunnels: [ObjectIdentifier: (channel: any Channel, sites: Set<String>)] = [:]
    }

    private static let requestBytesMax: Int = 1024
    /// How long a dial across a cut WAN goes unanswered before it fails.
    private static let dialTimeout: Duration = .seconds(20)

    private let nodes: [DevNode]
    private let state = Mutex(State())

    /// - Parameter nodes: the only destinations that the proxies connect to.
    init(nodes: [DevNode]) { self.nodes = nodes }

    func isOnline(_ site: String) -> Bool { state.withLock { !$0.offline.contains(site) } }

    func restore(_ site: String) { state.withLock { _ = $0.offline.remove(site) } }

    /// Closes the site's links to other sites, and admits no new ones.
    func disconnect(_ site: String) {
        let channels: [any Channel] = state.withLock { state in
            state.offline.insert(site)
            return state.tunnels.values.filter { $0.sites.contains(site) }.map(\.channel)
        }
        for channel in channels { channel.close(promise: nil) }
    }

    /// Opens a free loopback port for `serve`.
    static func bind() async throws -> Proxy {
        try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .bind(host: "127.0.0.1", port: 0) { Self.wrap($0) }
    }

    /// Runs the proxy of one site until the task is cancelled.
    func serve(_ proxy: Proxy, for site: String) async throws {
        try await withThrowingDiscardingTaskGroup { tasks in
            try await proxy.executeThenClose { clients in
                for try await client in clients {
                    // A failure closes the connection, which the dialling server reports.
                    tasks.addTask { try? await self.tunnel(client, from: site) }
                }
            }
        }
    }

    private func tunnel(_ client: Connection, from site: String) async throws {
        defer { state.withLock { $0.tunnels[ObjectIdentifier(client.channel)] = nil } }
        try await client.executeThenClose { fromClient, toClient in
            var received = fromClient.makeAsyncIterator()
            var request: String = ""
            while !request.hasSuffix("\r\n\r\n") {
                guard request.utf8.count < Self.requestBytesMax,
                    let part = try await received.next()
                else { return }
                request += String(buffer: part)
            }
            guard
                let node = nodes.first(where: { request.hasPrefix("CONNECT \($0.meshAddress) ") }),
                try await admit(
                    client.channel, across: node.site == site ? [] : [site, node.site]),
                let server = try? await Self.connect(to: node)
            else { return try await toClient.write(ByteBuffer(string: "HTTP/1.1 502 \r\n\r\n")) }
            try await server.executeThenClose { fromServer, toServer in
                try await toClient.write(ByteBuffer(string: "HTTP/1.1 200 OK\r\n\r\n"))
                let back = Task {
                    defer { client.channel.close(promise: nil) }
                    for try await part in fromServer { try await toClient.write(part) }
                }
                defer { back.cancel() }
                while let part = try await received.next() { try await toServer.write(part) }
            }
        }
    }

    /// Registers a tunnel as soon as the sites are online. Returns false after the timeout.
    private func admit(_ channel: any Channel, across sites: Set<String>) async throws -> Bool {
        let deadline: ContinuousClock.Instant = .now + Self.dialTimeout
        while .now < deadline {
            let isAdmitted: Bool = state.withLock { state in
                guard state.offline.isDisjoint(with: sites) else { return false }
                state.tunnels[ObjectIdentifier(channel)] = (channel, sites)
                return true
            }
            if isAdmitted { return true }
            try await Task.sleep(for: .milliseconds(200))
        }
        return false
    }

    private static func connect(to node: DevNode) async throws -> Connection {
        try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: node.mesh.host, port: node.mesh.port) { Self.wrap($0) }
    }

    private static func wrap(_ channel: any Channel) -> EventLoopFuture<Connection> {
        channel.eventLoop.makeCompletedFuture {
            try Connection(wrappingChannelSynchronously: channel)
        }
    }
}
