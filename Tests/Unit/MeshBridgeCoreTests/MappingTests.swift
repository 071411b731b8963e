// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshAPI
import MeshBridgeCore
import Testing

/// Tests how a source's settings turn a broker's message into a write to the mesh.
@Suite struct MappingTests {
    private let here = BridgeIdentity(meshID: "here", site: "hq", bridge: "a")

    /// Maps a message with a fixed topic and header, using a source with the YAML `options`.
    private func map(_ body: String, with options: String, id: String? = nil) throws -> MappedWrite?
    {
        let source = "type: mqtt, url: 'mqtt://a', topic: '#', namespace: prices, \(options)"
        var message = Message(topic: "shop/s1/soup/large", body: Array(body.utf8))
        message.id = id
        message.headers = ["till": "4"]
        return try settings("sources: {in: {\(source)}}").sources[0].mapping
            .write(for: message, ownSource: here.eventSource)
    }

    @Test func `templates expand topic levels, headers and JSON fields only once`() throws {
        let write = try map(
            #"{"a":{"n":12345678901234567890},"b":"{topic}"}"#,
            with: "site: '{topic.2}', key: '{topic.3+}/{header.Till}/{json.a.n}/{json.b}'")
        #expect(write?.site == "s1")
        #expect(write?.key == "soup/large/4/12345678901234567890/{topic}")
    }

    @Test(arguments: [
        ("[1]", "key: '{json.a}'"), (#"{"a":null}"#, "key: '{json.a}'"), ("1", "key: '{topic.9}'"),
        (#"{"a":".."}"#, "key: '{json.a}'"), ("1", "key: a, site: '{topic}'"),
        ("1", "key: a, operation: increment, amount: 1"),
        (#"{"a":1.5}"#, "key: a, operation: increment, id: x, amount: '{json.a}'"),
    ])
    func `an unusable message is refused`(body: String, options: String) throws {
        let error = #expect(throws: BridgeError.self) { try map(body, with: options) }
        // An error in the settings would start with a line number. This must be about the message.
        #expect(error?.description.hasPrefix("line") == false)
    }

    @Test func `events of this mesh are ignored, and those of another are unwrapped`() throws {
        func encoded(_ value: String, by mesh: String) -> String {
            var event = change("soup")
            event.text = value
            let encoder = CloudEventEncoder(BridgeIdentity(meshID: mesh, site: "", bridge: ""))
            return String(decoding: encoder.encode(Delivery(event)), as: UTF8.self)
        }
        // Own events are recognized even if they are too deep to parse, or were reformatted.
        let deepest = String(repeating: "[", count: 32) + String(repeating: "]", count: 32)
        #expect(try map(encoded(deepest, by: "here"), with: "key: a") == nil)
        #expect(try map(" " + encoded("1", by: "here"), with: "key: a") == nil)
        let write = try map(encoded("[4.50]", by: "there"), with: "key: '{header.site}/{key}'")
        #expect(write?.key == "s1/soup")
        #expect(write?.effect == .put(Array("[4.50]".utf8), contentType: "application/json"))
    }

    @Test func `only log entries and messages with an id get an idempotency key`() throws {
        func key(id: String?, isLog: Bool) throws -> String? {
            try map("1", with: "key: a", id: id)?.idempotencyKey(isLog: isLog, source: "in")
        }
        #expect(try key(id: nil, isLog: false) == nil)
        #expect(try key(id: "1", isLog: false) != key(id: "2", isLog: false))
        // A log entry is identified by its content, so the message's id makes no difference.
        #expect(try #require(try key(id: nil, isLog: true)) == key(id: "2", isLog: true))
    }
}
