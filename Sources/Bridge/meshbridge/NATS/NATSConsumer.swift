// SPDX-License-Identifier: Apache-2.0

import CNATS
import MeshBridgeCore

/// The management operations on a durable pull consumer.
struct NATSConsumer {
    struct State {
        /// The stream sequence number up to which the consumer has finished.
        let position: UInt64
        let filter: String?
        let hasDelivered: Bool
        let isDrained: Bool
        /// When unacknowledged messages are delivered again; nil if there are none.
        let redelivery: Duration?
    }

    private static let ackWaitNs: Int64 = 5_000_000_000

    let stream: NATSStream
    let name: String

    func state() throws -> State? {
        var info: UnsafeMutablePointer<jsConsumerInfo>?
        defer { jsConsumerInfo_Destroy(info) }
        let jetStream = stream.connection.jetStream
        let status = js_GetConsumerInfo(&info, jetStream, stream.name, name, nil, nil)
        if status == NATS_NOT_FOUND { return nil }
        try stream.connection.check(status)
        guard let info = info?.pointee, let config = info.Config?.pointee else { return nil }
        let isSettled = info.NumAckPending == 0
        // Before the first acknowledgement, `AckFloor` can lie before the consumer's start.
        let usesFloor = !isSettled && info.AckFloor.Consumer > 0
        return State(
            position: usesFloor ? info.AckFloor.Stream : info.Delivered.Stream,
            filter: String(nullable: config.FilterSubject),
            hasDelivered: info.Delivered.Consumer > 0,
            isDrained: isSettled && info.NumPending == 0,
            redelivery: isSettled ? nil : .nanoseconds(config.AckWait))
    }

    func requireState() throws -> State {
        guard let state = try state() else {
            throw BridgeError("NATS: the consumer \(name) was deleted")
        }
        return state
    }

    /// - Parameter position: zero starts with the stream's first message.
    func create(filter: String?, after position: UInt64) throws {
        try Arena.with { arena in
            var config = jsConsumerConfig()
            jsConsumerConfig_Init(&config)
            (config.Durable, config.FilterSubject) = (arena.string(name), arena.string(filter))
            (config.AckPolicy, config.AckWait) = (js_AckExplicit, Self.ackWaitNs)
            (config.DeliverPolicy, config.ReplayPolicy) = (js_DeliverAll, js_ReplayInstant)
            if position > 0 {
                config.DeliverPolicy = js_DeliverByStartSequence
                config.OptStartSeq = position &+ 1
            }
            try stream.connection.check(
                js_AddConsumer(nil, stream.connection.jetStream, stream.name, &config, nil, nil))
        }
    }

    /// Tests the permission for an operation such as `INFO`, without performing it.
    func probe(_ operation: String) throws {
        try stream.connection.probe("$JS.API.CONSUMER.\(operation).\(stream.name).\(name)")
    }
}
