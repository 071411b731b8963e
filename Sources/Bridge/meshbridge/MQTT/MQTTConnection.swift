// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import NIOCore

/// An MQTT 5 connection.
///
/// libmosquitto acknowledges a message before its callback runs, so a crash can lose it. This
/// client acknowledges only when told to.
struct MQTTConnection: Sendable {
    private static let keepAliveSeconds: UInt16 = 30

    let limits: MQTTLimits
    private let channel: any Channel
    private let handler: NIOLoopBound<MQTTHandler>

    /// - Parameter receiveMaximum: nil for a publisher with a clean session.
    init(_ broker: Broker, attempt: Int, clientID: String, receiveMaximum: UInt16?) async throws {
        let request = MQTTRequest.connect(
            clientID: clientID, username: broker.credentials.username,
            password: try broker.credentials.password(), keepAliveSeconds: Self.keepAliveSeconds,
            receiveMaximum: receiveMaximum)
        (channel, handler) = try await Dialer.connect(broker, attempt: attempt) {
            MQTTHandler(keepAliveSeconds: Int(Self.keepAliveSeconds))
        }
        do {
            channel.writeAndFlush(ByteBuffer(bytes: request), promise: nil)
            let first = try await channel.eventLoop.flatSubmit { [channel, handler] in
                handler.value.take(atMost: 1, from: channel, within: .seconds(10))
            }.get().first
            guard case .connected(let reason, let limits) = first else {
                throw BridgeError("MQTT: the broker did not respond")
            }
            guard reason.code == 0 else { throw BridgeError("MQTT: \(reason)") }
            guard limits.supportsQoS1 else { throw BridgeError("MQTT: the broker lacks QoS 1") }
            self.limits = limits
        } catch {
            channel.close(promise: nil)
            throw error
        }
    }

    /// Checks the address and the credentials under a client id that takes over no session.
    static func check(_ broker: Broker) async throws {
        let id = "meshbridge-check-\(UInt32.random(in: .min ... .max))"
        try await MQTTConnection(broker, attempt: 0, clientID: id, receiveMaximum: nil).close()
    }

    /// Does not wait: a failure shows in `packets`.
    func send(_ bytes: [UInt8]) { channel.writeAndFlush(ByteBuffer(bytes: bytes), promise: nil) }

    /// The packets received so far. Waits for the first, and returns none after the timeout.
    func packets(within timeout: TimeAmount) async throws -> [MQTTPacket] {
        try await channel.eventLoop.flatSubmit {
            handler.value.take(atMost: .max, from: channel, within: timeout)
        }.get()
    }

    func close() {
        send(MQTTRequest.disconnect)
        channel.close(promise: nil)
    }
}
