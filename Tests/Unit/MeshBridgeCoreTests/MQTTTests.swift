// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import Testing

@Suite struct MQTTTests {
    @Test func `a publication has the layout of the specification`() {
        let packet = MQTTRequest.publish([7], topic: "a", id: 258, contentType: "t", retains: false)
        #expect(packet == [0x32, 11, 0, 1, 0x61, 1, 2, 4, 0x03, 0, 1, 0x74, 7])
    }

    @Test(arguments: [1, 7, 1000])
    func `packets are decoded however the stream is split`(size: Int) throws {
        let body = [UInt8](repeating: 9, count: 300)
        let stream =
            MQTTRequest.publish(body, topic: "a/b", id: 5, contentType: "t", retains: true)
            + [0xD0, 0, 0x40, 3, 0, 6, 0x87]
        var decoder = MQTTDecoder()
        let packets = try stream.chunks(of: size).flatMap { try decoder.decode(Array($0)) }
        try #require(packets.count == 3)
        guard case .message(let message, id: 5) = packets[0], case .pong = packets[1],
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
            [0x30, 0xFF, 0xFF, 0xFF, 0xFF], [0x30, 2, 0, 9], [0x32, 3, 0, 1, 0x61],
            [0x30, 5, 0, 1, 0x61, 1, 0x7F], [0x20, 1, 0], [0x10, 0],
        ] as [[UInt8]])
    func `a malformed packet is an error`(bytes: [UInt8]) {
        var decoder = MQTTDecoder()
        #expect(throws: BridgeError.self) { try decoder.decode(bytes) }
    }
}
