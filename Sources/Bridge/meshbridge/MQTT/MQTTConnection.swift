// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import NIOCore

/// An MQTT connection.
///
/// libmosquitto acknowledges a message before its callback runs, so a crash can lose it. This
/// client acknowledges only when told to.
struct MQTTConnection: Sendable {
    private static let keepAliveSeconds: UInt16 = 30

    let requests: MQTTRequest
    let limits: MQTTLimits
    let hasSession: Bool
    private let channel: any Channel
    private let handler: NIOLoopBound<MQTTHandler>

    /// - Parameter session: nil for a clean session.
    init(_ settings: MQTTSettings, attempt: Int, clientID: String, session: MQTTRequest.Session?)
        async throws
    {
        let broker = settings.broker
        requests = MQTTRequest(settings.version)
        let request = requests.connect(
            clientID: clientID, username: broker.credentials.username,
            password: try broker.credentials.password(), keepAliveSeconds: Self.keepAliveSeconds,
            session: session)
        (channel, handler) = try await Dialer.connect(broker, attempt: attempt) {
            MQTTHandler(settings.version, keepAliveSeconds: Int(Self.keepAliveSeconds))
        }
        do {
            channel.writeAndFlush(ByteBuffer(bytes: request), promise: nil)
            let first = try await channel.eventLoop.flatSubmit { [channel, handler] in
                handler.value.take(atMost: 1, from: channel, within: .seconds(10))
            }.get().first
            guard case .connected(let reason, let limits, let hasSession) = first else {
                throw BridgeError("MQTT: the broker did not respond")
            }
            guard reason.code == 0 else { throw BridgeError("MQTT: \(reason)") }
            guard limits.supportsQoS1 else { throw BridgeError("MQTT: the broker lacks QoS 1") }
            (self.limits, self.hasSession) = (limits, hasSession)
        } catch {
            channel.close(promise: nil)
            throw error
        }
    }

    /// Connects under a random client id, so that it cannot take over a running bridge's session.
    static func forCheck(_ settings: MQTTSettings) async throws -> Self {
        let id = "meshbridge-check-\(UInt32.random(in: .min ... .max))"
        return try await Self(settings, attempt: 0, clientID: id, session: nil)
    }

    /// Throws if the connection has failed, without consuming any received packet.
    func requireConnected() async throws {
        try await channel.eventLoop.submit {
            if let failure = handler.value.failure { throw failure }
        }.get()
    }

    /// Does not wait: a failure shows in `packets`.
    func send(_ bytes: [UInt8]) { channel.writeAndFlush(ByteBuffer(bytes: bytes), promise: nil) }

    /// The packets received so far. Waits for the first, and returns none after the timeout.
    func packets(within timeout: TimeAmount) async throws -> [MQTTPacket] {
        try await channel.eventLoop.flatSubmit {
            handler.value.take(atMost: .max, from: channel, within: timeout)
        }.get()
    }

    /// Like `packets`, for a sink, which need not store the messages that it receives.
    func receiveAndAcknowledge(within timeout: TimeAmount) async throws -> [MQTTPacket] {
        let packets = try await packets(within: timeout)
        for case .message(_, let id?, _) in packets { send(requests.acknowledge(id)) }
        return packets
    }

    func close() {
        send(MQTTRequest.disconnect)
        channel.close(promise: nil)
    }
}
