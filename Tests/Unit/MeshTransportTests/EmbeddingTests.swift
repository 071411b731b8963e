// SPDX-License-Identifier: Apache-2.0

import Logging
import Mesh
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Runs a real `MeshNode` in this process, on loopback, as an application would through the
/// library.
@Suite struct `A program that embeds a node` {
    private func makeNode(in mesh: TestMesh, port: Int = 0) throws -> MeshNode {
        let key = TestMesh.key(5, 5)
        let ticket = Ticket(
            key: key.publicKey.id, serial: [UInt8](repeating: 1, count: 16), site: "hq", node: "n",
            isCentral: true, groups: [], grants: Grant.central)
        let directory = mesh.directory + "/embedded"
        _ = try DataDirectory(directory).join(
            TicketFile(
                root: mesh.root, enrol: mesh.enrol, secrets: MeshSecrets(mesh.secret),
                ticketSeed: key.seed,
                ticket: ticket, seeds: []))
        var configuration = MeshConfiguration(dataDirectory: directory)
        configuration.listenHost = "127.0.0.1"
        configuration.listenPort = port
        configuration.discovery = false
        configuration.allowVolatile = true
        return try MeshNode(configuration, logger: Logger(label: "test"))
    }

    @Test func `is left with a closed node if the port is in use`() async throws {
        let (mesh, other) = (try TestMesh(), try TestMesh())
        defer { withExtendedLifetime((mesh, other)) {} }
        // The first node takes a free port, and a second one then tries to listen on it.
        let holder = try makeNode(in: other)
        let (ports, opened) = AsyncStream.makeStream(of: Int.self)
        let running = Task {
            defer { opened.finish() }
            try await holder.run { opened.yield($0) }
        }
        let port: Int? = await ports.first { _ in true }
        let node = try makeNode(in: mesh, port: try #require(port))
        await #expect(throws: StoreError.self) { try await node.run() }
        running.cancel()
        try await running.value

        let policy = try mesh.define("menu", .menu)
        let defined = try? await node.namespaces.define("menu", document: policy.body)
        try #require(defined == nil)
        // The failed node may refuse the request, but must not leave it waiting.
        _ = try? await node.fleet.status()
    }

    @Test func `writes, reads and deletes, and gets a MeshError for invalid writes`() async throws {
        let mesh = try TestMesh()
        let node = try makeNode(in: mesh)
        let running = Task { try await node.run() }
        let policy = try mesh.define("menu", .menu)
        _ = try await node.namespaces.define("menu", document: policy.body)

        let first = try await node.put([1, 2], for: "soup", in: "menu", contentType: "x/y")
        let value = try #require(try node.value(for: "soup", in: "menu"))
        #expect(value.body == [1, 2] && value.contentType == "x/y" && value.version == first)
        let second = try await node.put([3], for: "soup", in: "menu", ifVersion: first)
        #expect(second != first)
        let third = try await node.put([3], for: "soup", in: "menu", ifVersion: "*")
        #expect(third != second)
        await #expect(throws: MeshError.self) {
            try await node.put([4], for: "soup", in: "menu", ifVersion: first)
        }
        await #expect(throws: MeshError.self) { try await node.put([4], for: "a//b", in: "menu") }
        await #expect(throws: MeshError.self) { try await node.put([4], for: "a", in: "_mesh") }
        try await node.delete("soup", in: "menu")
        #expect(try node.value(for: "soup", in: "menu") == nil)
        let status = try await node.fleet.status()
        #expect(status.node == "n" && status.isCentreReachable && status.issues.isEmpty)
        running.cancel()
        try await running.value
    }
}
