// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import NIOCore

/// Subscribes at QoS 1 in a persistent session, so the broker queues messages during downtime.
actor MQTTSource: Source {
    private let client: MQTTClient
    private let subscription: MQTTSubscription
    private let record: SessionRecord
    private let monitor: Monitor?
    private var connection: MQTTConnection?
    private var isSubscribed = false
    private var unacknowledged: [UInt16] = []
    private var gap: String?  // A data loss message that has not been reported yet.

    init(
        _ client: MQTTClient, subscription: MQTTSubscription, record: SessionRecord,
        monitor: Monitor?
    ) {
        self.client = client
        self.subscription = subscription
        self.record = record
        self.monitor = monitor
    }

    func check() async throws {
        let connection = try await MQTTConnection.forCheck(client.settings)
        defer { connection.close() }
        // Joining a shared subscription would take messages from its members.
        let filters = subscription.filters.filter { !$0.hasPrefix("$") }
        guard !filters.isEmpty else { return }
        connection.send(connection.requests.subscribe(to: filters, id: 1))
        let deadline = ContinuousClock.now + .seconds(10)
        while .now < deadline {
            for case .subscribed(let reasons) in try await connection.packets(within: .seconds(1)) {
                return try Self.requireGranted(reasons, filters: filters)
            }
        }
        throw BridgeError("MQTT: the broker did not confirm the subscription")
    }

    func open() async throws {
        let hadSession = try await record.load() == client.id
        let connection = try await client.connect(
            session: (subscription.expirySeconds, UInt16(Received.countMax)))
        self.connection = connection
        connection.send(connection.requests.subscribe(to: subscription.filters, id: 1))
        if !hadSession {
            try await record.save(client.id)
        } else if !connection.hasSession {
            gap =
                "MQTT: the broker has lost the session \(client.id), "
                + "and with it any messages that the source had not received"
        }
        try await record.reportLoss(gap)
        gap = nil
        let granted = connection.limits.sessionExpirySeconds ?? .max
        let warning =
            "MQTT: the broker keeps messages for only \(granted) seconds without the bridge; "
            + "set 'session_expiry_seconds: \(granted)' to accept that"
        monitor?.setWarning("session", granted < subscription.expirySeconds ? warning : nil)
    }

    func keepAlive() async throws {
        let connection = try connection.requireOpen()
        try await client.recordingDisconnects { try await connection.requireConnected() }
    }

    func close() {
        connection.take()?.close()
        (isSubscribed, unacknowledged) = (false, [])
    }

    func receive() async throws -> Received {
        var received = Received()
        let connection = try connection.requireOpen()
        let timeout = TimeAmount.seconds(isSubscribed ? 1 : 10)
        let packets = try await client.recordingDisconnects {
            try await connection.packets(within: timeout)
        }
        guard isSubscribed || !packets.isEmpty else {
            throw BridgeError("MQTT: the broker did not confirm the subscription")
        }
        for packet in packets {
            switch packet {
            case .message(var message, let id, _):
                if let id { unacknowledged.append(id) }
                // A sink sent this to clear an erased key. Storing it would restore the key.
                let isErasure = message.headers[MQTTRequest.erasureProperty] != nil
                if isErasure, message.byteCount == 0 { continue }
                message.id = message.headers["id"]
                received.messages.append(message)
            case .subscribed(let reasons):
                try Self.requireGranted(reasons, filters: subscription.filters)
                isSubscribed = true
            default: break
            }
        }
        if received.messages.isEmpty, !unacknowledged.isEmpty { try acknowledge() }
        return received
    }

    func acknowledge() throws {
        let connection = try connection.requireOpen()
        connection.send(unacknowledged.flatMap(connection.requests.acknowledge))
        unacknowledged = []
    }

    private static func requireGranted(_ reasons: [MQTTReason], filters: [String]) throws {
        // The code 1 grants QoS 1.
        for (filter, reason) in zip(filters, reasons) where reason.code != 1 {
            throw BridgeError("MQTT: cannot subscribe to \(filter) at QoS 1: \(reason)")
        }
    }
}
