// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import NIOCore

struct MQTTDisconnection: Error, CustomStringConvertible {
    let reason: MQTTReason?

    var description: String {
        reason.map { "MQTT: disconnected: \($0)" } ?? "MQTT: the connection was closed"
    }
}

/// Queues the packets of a connection until they are taken, and keeps the connection alive.
final class MQTTHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    /// Reading pauses at this amount, because a broker does not limit messages of QoS 0.
    private static let queuedBytesMax = 256 << 10

    private let keepAliveSeconds: Int
    private var decoder: MQTTDecoder
    private var queue: [MQTTPacket] = []
    private var queuedBytes = 0
    private var isReadPending = false
    private(set) var failure: (any Error)?
    private var waiter: (promise: EventLoopPromise<[MQTTPacket]>, count: Int)?
    private var waitTimer: Scheduled<Void>?
    private var pinger: RepeatedTask?
    private var silentIntervals = 0

    init(_ version: MQTTVersion, keepAliveSeconds: Int) {
        decoder = MQTTDecoder(version)
        self.keepAliveSeconds = keepAliveSeconds
    }

    /// Takes queued packets. A failure is reported after the packets that preceded it.
    func take(atMost count: Int, from channel: any Channel, within timeout: TimeAmount)
        -> EventLoopFuture<[MQTTPacket]>
    {
        let promise = channel.eventLoop.makePromise(of: [MQTTPacket].self)
        waiter = (promise, count)
        waitTimer = channel.eventLoop.assumeIsolated().scheduleTask(in: timeout) {
            self.waiter.take()?.promise.succeed([])
        }
        serveWaiter()
        if queue.isEmpty, exchange(&isReadPending, with: false) { channel.read() }
        return promise.futureResult
    }

    private func serveWaiter() {
        guard !queue.isEmpty || failure != nil, let (promise, count) = waiter.take() else { return }
        waitTimer?.cancel()
        if let failure, queue.isEmpty { return promise.fail(failure) }
        let taken = Array(queue.prefix(count))
        queue.removeFirst(taken.count)
        if queue.isEmpty { queuedBytes = 0 }
        promise.succeed(taken)
    }

    func read(context: ChannelHandlerContext) {
        isReadPending = !queue.isEmpty && queuedBytes >= Self.queuedBytesMax
        if !isReadPending { context.read() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = Array(unwrapInboundIn(data).readableBytesView)
        queuedBytes += bytes.count
        silentIntervals = 0
        do {
            for packet in try decoder.decode(bytes) {
                switch packet {
                case .pong, .unsubscribed: continue
                case .disconnected(let reason):
                    return end(MQTTDisconnection(reason: reason), context)
                case .connected(_, let limits, _): startPinging(limits.keepAliveSeconds, context)
                case .message, .published, .subscribed: break
                }
                queue.append(packet)
            }
        } catch { return fail(error.description, context) }
        serveWaiter()
    }

    func channelInactive(context: ChannelHandlerContext) {
        end(MQTTDisconnection(reason: nil), context)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        fail(Dialer.reason(of: error), context)
    }

    private func startPinging(_ brokerKeepAliveSeconds: Int?, _ context: ChannelHandlerContext) {
        let seconds = brokerKeepAliveSeconds.flatMap { $0 > 0 ? $0 : nil } ?? keepAliveSeconds
        let interval = TimeAmount.milliseconds(Int64(seconds) * 500)  // Half the keep-alive time.
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        pinger?.cancel()
        pinger = context.eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) {
            _ in
            let (handler, context) = bound.value
            handler.ping(context)
        }
    }

    private func ping(_ context: ChannelHandlerContext) {
        // An interval in which we paused reading does not count against the broker.
        if !isReadPending { silentIntervals += 1 }
        guard silentIntervals <= 3 else { return fail("the broker stopped responding", context) }
        context.writeAndFlush(NIOAny(ByteBuffer(bytes: MQTTRequest.ping)), promise: nil)
    }

    private func fail(_ reason: String, _ context: ChannelHandlerContext) {
        end(BridgeError("MQTT: \(reason)"), context)
    }

    private func end(_ error: any Error, _ context: ChannelHandlerContext) {
        failure = failure ?? error
        pinger.take()?.cancel()
        serveWaiter()
        context.close(promise: nil)
    }
}
