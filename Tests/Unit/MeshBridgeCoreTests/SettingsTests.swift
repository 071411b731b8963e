// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshBridgeCore
import Testing

/// Parses a bridge configuration that has two fixed lines followed by `connectors`.
func settings(_ connectors: String) throws -> BridgeSettings {
    try BridgeSettings(
        yaml: "name: shop\nmesh: {url: 'http://127.0.0.1:7373', token_file: token}\n" + connectors,
        directory: "/etc/bridge")
}

/// Tests the parsing of the bridge's YAML configuration, and the retry back-off.
@Suite struct SettingsTests {
    @Test func `settings resolve relative paths, and derive grants and skipped sources`() throws {
        let all = try settings(
            """
            metrics: "[::1]:7375"
            sinks:
              same: {type: mqtt, url: "mqtt://broker", namespaces: [orders, prices]}
              echoing: {type: mqtt, url: "mqtt://broker", namespaces: orders, echo: true}
              other: {type: mqtt, url: "mqtts://broker", namespaces: orders}
            sources:
              in: {type: mqtt, url: "mqtt://broker:1883", topic: a/#, namespace: prices, key: "{id}"}
            """)
        #expect(all.mesh.tokenFile == "/etc/bridge/token")
        #expect(all.metrics?.host == "::1")
        #expect(all.grants == ["_mesh:r", "meshbridge:w", "orders:r", "prices:w"])
        // To avoid a loop, a sink skips writes from its own broker, unless `echo` is set.
        #expect(all.sinks.map(all.sourcesEchoed) == [["in"], [], []])
    }

    @Test(arguments: [
        ("type: mqtt, url: 'mqtt://a', namespaces: a, topik: x", "a.topik: unknown setting"),
        ("type: mqtt, url: 'mqtt://u:secret@a', namespaces: a", "must not contain credentials"),
        ("type: mqtt, url: 'mqtt://a:99999', namespaces: a", "must be mqtt://HOST:PORT"),
        ("type: mqtt, url: 'mqtt://a', ca_file: x, namespaces: a", "must be mqtts://"),
        ("type: mqtt, url: 'mqtt://a'", "a.namespaces: is required"),
        ("type: mqtt, url: 'mqtt://a', namespaces: meshbridge", "the bridge's own records"),
        ("type: mqtt, url: 'mqtt://a', namespaces: a, topic: 'a/#'", "has a wildcard"),
        ("type: mqtt, url: 'mqtt://a', namespaces: a, topic: '{shop}'", "unknown variable {shop}"),
        ("type: mqtt, url: 'mqtt://a', namespaces: a, topic: {key}", "in quotes"),
        ("type: kafka, url: 'kafka://a', namespaces: a, options: {acks: 0}", "cannot be changed"),
        ("type: postgres, url: 'postgres://u:secret@a/b', namespaces: a", "use password_file"),
    ])
    func `an invalid sink is refused with its line`(sink: String, message: String) {
        let error = #expect(throws: BridgeError.self) { try settings("sinks:\n  a: {\(sink)}") }
        #expect(error?.description.hasPrefix("line 4: sinks.") == true)
        #expect(error?.description.contains(message) == true, "\(String(describing: error))")
        #expect(error?.description.contains("secret") == false)
    }

    @Test func `back-off doubles up to its limit`() {
        var backoff = Backoff()
        let delays = (0..<100).map { _ in backoff.next(jitter: 1) }
        #expect(delays.prefix(3) == [.milliseconds(100), .milliseconds(200), .milliseconds(400)])
        #expect(delays.last == .seconds(15))
        #expect(backoff.next(jitter: 0) == .milliseconds(7500))
    }
}
