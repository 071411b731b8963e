// SPDX-License-Identifier: Apache-2.0

// Application code written for release bf53ad9. It must still type-check, with deprecations.

import Foundation
import Mesh
import MeshAPI
import MeshClient

func records(_ client: NodeClient) async throws {
    let first = try await client.put("menu", "soup", [1], contentType: "x/y", ifAbsent: true)
    _ = try await client.put(
        "menu", "soup", [2], contentType: "x/y", site: "s1", ifMatch: first.etags[0])
    print(try await client.value("menu", "soup").body)
    _ = try await client.delete("menu", "soup")
    _ = try await client.delete("menu", "soup", site: "s1")
    let batch = BatchRequest(
        namespace: "menu", writes: [BatchWrite(op: "put", key: "a", text: "1")])
    print(try await client.batch(batch, idempotencyKey: "1").durableOn)
    let changes: AsyncThrowingStream<RecordView, any Error> = try await client.changes()
    for try await change in changes { print(change.key) }
    for try await line in try await client.signedExport("menu") { print(line.count) }
}

func administration(_ client: NodeClient, log: LogView) async throws {
    _ = try await client.create(
        NamespaceView(name: "menu", audience: "all", writers: "any", merge: "register"))
    _ = try await client.makeToken("till", allow: ["menu:r"])
    try await client.revokeToken("till")
    try await client.sendChunks("manifest", [0..<1], [0])
    print(try await client.peers().peers.filter { $0.state == "alive" }, log.incarnation)
    let states: [String] = try await client.peers().peers.map { $0.state }
    print(states.joined(separator: " "))
    switch try await client.why("till").code {
    case "in_step": print("in sync")
    default: print("behind")
    }
}

func embedding(_ node: MeshNode) async throws {
    var configuration = MeshConfiguration(dataDirectory: "data")
    (configuration.listenPort, configuration.discovery) = (0, false)
    let version = try await node.put([1], for: "soup", in: "menu", contentType: "x/y")
    print(try node.value(for: "soup", in: "menu")?.body ?? [], configuration.seeds)
    try await node.delete("soup", in: "menu", ifVersion: version)
}

func words(_ address: AddressView, _ server: ServerContentView, batch: BatchRequest) -> [String] {
    [address.code ?? "", address.rung, server.phase, batch.namespace]
}
