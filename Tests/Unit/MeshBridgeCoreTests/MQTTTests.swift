// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshCore
import Testing

/// Tests the bridge's MQTT packet codec, and its detection of a second client with the same id.
@Suite struct MQTTTests {
    @Test func `a publication has the layout of the specification`() {
        let packet = MQTTRequest(.v5).publish(
            [7], topic: "a", id: 258, contentType: "t", retains: false)
        // PUBLISH at QoS 1, length, topic "a", id 0x0102, 4 bytes for content type "t", payload.
        #expect(packet == [0x32, 11, 0, 1, 0x61, 1, 2, 4, 0x03, 0, 1, 0x74, 7])
    }

    @Test(arguments: [1, 7, 1000])
    func `packets are decoded however the stream is split`(size: Int) throws {
        let body = [UInt8](repeating: 9, count: 300)
        let stream =
            MQTTRequest(.v5).publish(body, topic: "a/b", id: 5, contentType: "t", retains: true)
            + [0xD0, 0, 0x40, 3, 0, 6, 0x87]  // PINGRESP, then PUBACK for id 6: not authorized.
        var decoder = MQTTDecoder(.v5)
        let packets = try stream.chunks(of: size).flatMap { try decoder.decode(Array($0)) }
        try #require(packets.count == 3)
        guard case .message(let message, id: 5, isRetained: true) = packets[0],
            case .pong = packets[1],
            case .published(id: 6, let reason) = packets[2]
        else {
            Issue.record("\(packets)")
            return
        }
        #expect(message.topic == "a/b" && message.body == body && message.contentType == "t")
        #expect(reason.refusesMessage)
    }

    @Test(
        arguments: [
            // An overlong length, a truncated topic, and a missing packet id.
            [0x30, 0xFF, 0xFF, 0xFF, 0xFF], [0x30, 2, 0, 9], [0x32, 3, 0, 1, 0x61],
            // An unknown property, a truncated CONNACK, and a CONNECT, which only clients send.
            [0x30, 5, 0, 1, 0x61, 1, 0x7F], [0x20, 1, 0], [0x10, 0],
        ] as [[UInt8]])
    func `a malformed packet is an error`(bytes: [UInt8]) {
        var decoder = MQTTDecoder(.v5)
        #expect(throws: BridgeError.self) { try decoder.decode(bytes) }
    }

    @Test func `version 3 has no properties`() {
        let requests = MQTTRequest(.v311)
        #expect(requests.clear(topic: "a", id: 1) == [0x33, 5, 0, 1, 0x61, 0, 1])
        #expect(requests.subscribe(to: ["a"], id: 1) == [0x82, 6, 0, 1, 0, 1, 0x61, 1])
    }

    @Test(arguments: [(1, false, true), (1, true, false), (20, false, false)])
    func `only frequent disconnects without an outage indicate a shared client id`(
        seconds: Int, hasOutages: Bool, yields: Bool
    ) {
        // Three disconnects occur `seconds` apart. A client that yields stays away for 30 seconds.
        var contention = MQTTContention()
        for drop in 1...3 {
            contention.recordDrop(reason: nil, at: .seconds(drop * seconds))
            if hasOutages { contention.recordOutage() }
        }
        let end = Duration.seconds(3 * seconds)
        #expect(contention.isYielding(at: end) == yields)
        #expect(!contention.isYielding(at: end + .seconds(30)))
    }
}
