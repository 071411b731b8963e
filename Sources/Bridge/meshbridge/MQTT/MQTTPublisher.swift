// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import NIOCore

/// Publishes at QoS 1 on one connection, with as many messages in flight as the broker allows.
actor MQTTPublisher {
    enum Publication {
        case event([UInt8], topic: String, retains: Bool)
        case clearing(topic: String)  // Removes the topic's retained message.
    }

    static let inFlightMax = 256

    private let settings: MQTTPublishing
    /// A broker that disconnects because of one of several messages in flight does not say which.
    /// To find that message, the publisher then sends as many messages one at a time.
    private var messagesToSendSingly = 0
    /// A broker may disconnect just after it has refused a message. The messages that are then in
    /// flight did not cause the disconnection, so they must not be reported as refused.
    private var lastResponseWasRefusal = false

    init(_ settings: MQTTPublishing) { self.settings = settings }

    /// Stops sending at the first deferral. `outcomes` has one element for each publication.
    func publish(
        _ publications: [Publication], on connection: MQTTConnection,
        outcomes: inout ArraySlice<DeliveryOutcome?>
    ) async throws {
        var unsent = Array(zip(outcomes.indices, publications))[...]
        var freeIDs = Array(1...UInt16(min(connection.limits.receiveMaximum, Self.inFlightMax)))
        var inFlight: [UInt16: Int] = [:]  // Maps a packet id to an index of `outcomes`.
        while true {
            var bytes: [UInt8] = []
            while messagesToSendSingly == 0 || inFlight.isEmpty, let id = freeIDs.last,
                let (index, publication) = unsent.popFirst()
            {
                do {
                    bytes += try packet(for: publication, id: id, on: connection)
                    inFlight[freeIDs.removeLast()] = index
                } catch { outcomes[index] = .refused(error.description) }
            }
            if inFlight.isEmpty { return }
            connection.send(bytes)
            do {
                for (id, reason) in try await responses(on: connection) {
                    guard let index = inFlight.removeValue(forKey: id) else { continue }
                    freeIDs.append(id)
                    outcomes[index] = reason.outcome
                    messagesToSendSingly = max(0, messagesToSendSingly - 1)
                    lastResponseWasRefusal = reason.refusesMessage
                    if case .deferred = reason.outcome { unsent = [] }
                }
            } catch let error as MQTTDisconnection {
                let followsRefusal = exchange(&lastResponseWasRefusal, with: false)
                if let reason = error.reason, reason.refusesMessage, !followsRefusal {
                    messagesToSendSingly = inFlight.count
                    if inFlight.count == 1, let index = inFlight.values.first {
                        outcomes[index] = reason.outcome
                    }
                }
                throw error
            }
        }
    }

    /// Encodes a publication. Throws if it exceeds a configured limit or one of the broker's.
    nonisolated func packet(for publication: Publication, id: UInt16, on connection: MQTTConnection)
        throws(BridgeError) -> [UInt8]
    {
        let (requests, type) = (connection.requests, CloudEventEncoder.contentType)
        let topic: String
        let packet: [UInt8]
        switch publication {
        case .event(let body, let eventTopic, let retains):
            topic = eventTopic
            packet = requests.publish(
                body, topic: topic, id: id, contentType: type, retains: retains)
        case .clearing(let clearedTopic):
            topic = clearedTopic
            packet = requests.clear(topic: topic, id: id)
        }
        let reason = settings.refusal(
            topic: topic, packetBytes: packet.count, limits: connection.limits)
        if let reason { throw BridgeError("MQTT: \(reason)") }
        return packet
    }

    private func responses(on connection: MQTTConnection) async throws -> [(UInt16, MQTTReason)] {
        let packets = try await connection.receiveAndAcknowledge(within: .seconds(30))
        if packets.isEmpty { throw BridgeError("MQTT: timed out waiting for the broker") }
        return packets.compactMap {
            if case .published(let id, let reason) = $0 { (id, reason) } else { nil }
        }
    }
}
