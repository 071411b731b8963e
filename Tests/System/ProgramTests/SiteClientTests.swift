// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import MeshClient
import Testing

/// `MeshClient` with a site instead of a server.
@Suite(.serialized) struct `A program that uses a site` {
    private struct Sale: Codable, Equatable, Sendable {
        var article: String
        var pieces: Int
    }

    /// Two servers that name their addresses, and the token of an app.
    private func site() throws -> (Node, Node, token: String) {
        let first = try Node()
        try Programs.run(
            "meshctl",
            [
                "namespace", "create", "orders", "--audience", "site", "--writers", "site",
                "--merge", "log", "--keys", "\(first.scratch.path)/keys", "--data", first.data,
            ])
        let second = try Node("second", joining: first)
        for node in [first, second] {
            _ = node.stop()
            node.options = ["--http-urls", node.base, "--http-loopback", "token"]
            try node.start()
        }
        let file = "\(first.scratch.path)/token"
        _ = try Programs.ctl(first, "token", "create", "--allow", "orders:w", "--out", file)
        let token = try String(contentsOfFile: file, encoding: .utf8)
        return (first, second, token.trimmingCharacters(in: .whitespacesAndNewlines))
    }

    @Test func `is not told that one server's refusal covers an earlier attempt`() async throws {
        let node: Node = try Node()
        defer { _ = node.stop() }
        let client: SiteClient = try SiteClient([node.base], token: nil)
        let empty: BatchRequest = try MeshJSON.decode(
            BatchRequest.self, from: Data(#"{"writes":[]}"#.utf8))
        // The response is `bad_json`, as from an older server that does not know a member.
        await #expect(throws: OutcomeUnknown.self) {
            _ = try await client.write(within: .seconds(1)) { server in
                var options: NodeClient.WriteOptions = NodeClient.WriteOptions()
                (options.idempotencyKey, options.isRetry) = ("sent-before", true)
                return try await server.batch(empty, options: options)
            }
        }
    }

    @Test func `has every answer and every change while a server is killed`() async throws {
        let (first, second, token) = try site()
        #expect(try eventually { try first.curl("/v1/servers").body.contains(second.base) })
        #expect(
            try eventually {
                let field = "Authorization: Bearer \(token)"
                return try second.curl("/v1/records/orders", "-H", field).status == 200
            })
        // It knows one server, and hears of the other from that one.
        let client = try SiteClient([first.base], token: token)
        let board = try SiteClient([first.base], token: token)
        let follower = Task {
            var seen: Set<String> = []
            for try await case .change(let record) in board.changes(namespace: "orders") {
                seen.insert(record.key)
                if seen.count == 40 { break }
            }
            return seen
        }
        let sale = Sale(article: "shirt", pieces: 2)
        for number in 0..<40 {
            if number == 20 {
                #expect(
                    try eventually {
                        try second.curl(
                            "/v1/records/orders/19", "-H", "Authorization: Bearer \(token)"
                        ).status == 200
                    })
                // It takes connections, and says nothing.
                kill(first.pid, SIGSTOP)
            }
            if number == 30 { first.kill() }
            // Other tests keep this machine's cores from answering.
            _ = try await client.ask(within: .seconds(60)) {
                try await $0.put("orders", "\(number)", json: sale)
            }
        }
        let list = try await client.ask { try await $0.list("orders") }
        #expect(list.records.count == 40)
        let value = try await client.ask { try await $0.value("orders", "7") }
        #expect(try value.decoded(as: Sale.self) == sale)
        #expect(try await follower.value.count == 40)
    }

    @Test func `hears at once what no server would do, and in time that none is there`()
        async throws
    {
        let (first, second, token) = try site()
        let client = try SiteClient([first.base, second.base], token: token)
        await #expect(throws: Problem.self) {
            try await client.ask { try await $0.value("orders", "nothing") }
        }
        first.kill()
        second.kill()
        await #expect(throws: ClientError.self) {
            try await client.ask(within: .seconds(1)) { try await $0.list("orders") }
        }
        #expect(throws: ClientError.self) { try SiteClient(["ftp://x"], token: nil) }
    }

    @Test func `asks again over a new connection where one that was left open ends unheard`()
        async throws
    {
        // Answers one request on each connection, and ends it as the next one comes.
        let server = Process()
        let said = Pipe()
        server.executableURL = URL(fileURLWithPath: "/usr/bin/python3")
        server.arguments = [
            "-c",
            """
            import socket
            listener = socket.create_server(("127.0.0.1", 0))
            print(listener.getsockname()[1], flush=True)
            body = b'{"v":1,"namespaces":[]}'
            while True:
                client, _ = listener.accept()
                client.recv(65536)
                client.sendall(b"HTTP/1.1 200 OK\\r\\nContent-Length: %d\\r\\n\\r\\n" % len(body) + body)
                client.recv(65536)
                client.close()
            """,
        ]
        server.standardOutput = said
        server.standardError = FileHandle.nullDevice
        try Launch.lock.withLock { try server.run() }
        defer { kill(server.processIdentifier, SIGKILL) }
        let text = String(decoding: said.fileHandleForReading.availableData, as: UTF8.self)
        let port = try #require(Int(text.trimmingCharacters(in: .whitespacesAndNewlines)))
        let client = NodeClient(
            .http(host: "127.0.0.1", port: port, token: nil), patience: .seconds(20))
        for _ in 0..<3 { #expect(try await client.namespaces().namespaces.isEmpty) }
    }
}
