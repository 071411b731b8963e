// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import NIOCore

/// Subscribes at QoS 1 in a session that the broker keeps while the bridge is away.
actor MQTTSource: Source {
    private let broker: Broker
    private let topics: [String]
    private let clientID: String
    private var connection: MQTTConnection?
    private var attempts = 0
    private var isSubscribed = false
    private var unacknowledged: [UInt16] = []

    init(_ broker: Broker, topics: [String], clientID: String) {
        self.broker = broker
        self.topics = topics
        self.clientID = clientID
    }

    func check() async throws { try await MQTTConnection.check(broker) }

    func open() async throws {
        defer { attempts += 1 }
        connection = try await MQTTConnection(
            broker, attempt: attempts, clientID: clientID, receiveMaximum: UInt16(Received.countMax)
        )
        connection?.send(MQTTRequest.subscribe(to: topics, id: 1))
    }

    func close() {
        connection.take()?.close()
        (isSubscribed, unacknowledged) = (false, [])
    }

    func receive() async throws -> Received {
        var received = Received()
        let timeout = TimeAmount.seconds(isSubscribed ? 1 : 10)
        let packets = try await connection.orClosed().packets(within: timeout)
        guard isSubscribed || !packets.isEmpty else {
            throw BridgeError("MQTT: the broker did not confirm the subscription")
        }
        for packet in packets {
            switch packet {
            case .message(var message, let id):
                message.id = message.headers["id"]
                received.messages.append(message)
                if let id { unacknowledged.append(id) }
            case .subscribed(let reasons):
                // The code 1 grants QoS 1.
                for (topic, reason) in zip(topics, reasons) where reason.code != 1 {
                    throw BridgeError("MQTT: cannot subscribe to \(topic) at QoS 1: \(reason)")
                }
                isSubscribed = true
            default: break
            }
        }
        return received
    }

    func acknowledge() throws {
        try connection.orClosed().send(unacknowledged.flatMap(MQTTRequest.acknowledge))
        unacknowledged = []
    }
}
