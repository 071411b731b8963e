// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient
import NIOCore

/// Publishes at QoS 1, with as many messages in flight as the broker allows.
actor MQTTSink: Sink {
    private static let inFlightMax = 256

    private let broker: Broker
    private let topic: Route
    private let retains: Bool
    private let clientID: String
    private let encoder: CloudEventEncoder
    private var connection: MQTTConnection?
    private var attempts = 0

    init(
        _ broker: Broker, topic: Route, retains: Bool, clientID: String, encoder: CloudEventEncoder
    ) {
        self.broker = broker
        self.topic = topic
        self.retains = retains
        self.clientID = clientID
        self.encoder = encoder
    }

    func check() async throws { try await MQTTConnection.check(broker) }
    func keepAlive() async throws { _ = try await connection.orClosed().packets(within: .zero) }
    func close() { connection.take()?.close() }

    func open() async throws {
        defer { attempts += 1 }
        connection = try await MQTTConnection(
            broker, attempt: attempts, clientID: clientID, receiveMaximum: nil)
    }

    func write(_ deliveries: [Delivery]) async throws -> [Rejection] {
        let connection = try connection.orClosed()
        let window = min(connection.limits.receiveMaximum, Self.inFlightMax)
        var (unsent, rejections) = (deliveries[...], [Rejection]())
        var freeIDs = Array(1...UInt16(window))
        var inFlight: [UInt16: Delivery] = [:]
        while true {
            var bytes: [UInt8] = []
            while let id = freeIDs.last, let delivery = unsent.popFirst() {
                let packet = MQTTRequest.publish(
                    encoder.encode(delivery), topic: topic.destination(of: delivery.event), id: id,
                    contentType: CloudEventEncoder.contentType,
                    retains: retains && delivery.event.type == .change)
                guard packet.count <= connection.limits.packetBytesMax else {
                    let reason = "MQTT: \(packet.count) bytes exceed the broker's packet size limit"
                    rejections.append(Rejection(delivery, reason: reason))
                    continue
                }
                inFlight[freeIDs.removeLast()] = delivery
                bytes += packet
            }
            if inFlight.isEmpty { return rejections }
            connection.send(bytes)
            let packets = try await connection.packets(within: .seconds(30))
            if packets.isEmpty { throw BridgeError("MQTT: timed out waiting for the broker") }
            for case .published(let id, let reason) in packets {
                guard let delivery = inFlight.removeValue(forKey: id) else { continue }
                freeIDs.append(id)
                guard reason.isError else { continue }
                guard reason.refusesMessage else { throw BridgeError("MQTT: \(reason)") }
                rejections.append(Rejection(delivery, reason: "MQTT: \(reason)"))
            }
        }
    }
}
