// SPDX-License-Identifier: Apache-2.0

import Logging
import Mesh

var configuration = MeshConfiguration(dataDirectory: CommandLine.arguments[1])
configuration.listenHost = "127.0.0.1"
configuration.listenPort = 0
configuration.discovery = false
let logger = Logger(label: "embedder", factory: StreamLogHandler.standardError(label:))
let node = try MeshNode(configuration, logger: logger)
let running = Task { try await node.run() }
try await node.records.write(
    .put(Array("tomato".utf8), for: "soup", in: "menu"))
print(String(decoding: try await node.records.get("soup", in: "menu")?.body ?? [], as: UTF8.self))
running.cancel()
try await running.value
