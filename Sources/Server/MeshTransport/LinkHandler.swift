// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshCore
internal import MeshLink
internal import MeshTrust
internal import NIOCore
internal import Synchronization

/// The memory that the links of a port share.
final class SharedBuffers: Sendable {
    let retained = Mutex(RetainedBlocks())
    /// The incoming connections that are delivering a root document.
    let rootDownloads = Mutex<Set<UInt64>>([])
    private let count = Atomic<Int>(0)

    /// Accounts for bytes that wait to be sent, and returns the total of all links.
    @discardableResult func add(_ bytes: Int) -> Int {
        count.add(bytes, ordering: .relaxed).newValue
    }
}

/// Runs one `LinkMachine` on a TCP connection, and enforces its timeouts and memory limits.
///
/// On a link between sites, a `Multiplexer` interleaves urgent messages with blocks of bulk data.
/// The blocks of incomplete messages are *retained*, so that the peer's next link can resume them.
/// This is a channel handler because NIO's async channels cost six times as much.
final class LinkHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = Never
    typealias OutboundOut = ByteBuffer

    enum Outgoing: Sendable {
        case messages([[UInt8]])
        case close
        case abort
    }

    var isProxied = false
    /// Called with the connection's age and the bulk bytes delivered if it times out or is reset.
    /// It is not called for a link that is established without a multiplexer.
    var onStall: ((Duration, Int) -> Void)?
    /// Called once with the result of a dial's handshake; nil for success. It replaces the callback
    /// `closed` for a connection that was never established.
    var onHandshake: ((DialError?) -> Void)?
    /// Called when this end starts to send a root document of several frames.
    var onSendingRoot: (() -> Void)?
    private let opened = ContinuousClock.now
    private var machine: LinkMachine
    private let callbacks: LinkCallbacks
    private let limits: LinkConnection.Limits
    private let number: UInt64
    private let dialled: Address?
    private var connection: LinkConnection?
    private var deadline: Scheduled<Void>?
    private var failure: LinkError?
    private var reason = "the connection was closed"
    private var hasTimedOut = false
    private var isTransferringRoot = false
    private var bytesWaiting = 0
    private let shared: SharedBuffers
    private var lastDrain = NIODeadline.now()
    private var peer: NodeID?
    private var multiplexer: Multiplexer?
    /// The multiplexer's share of `bytesWaiting`.
    private var bytesQueued = 0
    private var isPolling = false
    private var isClosing = false
    private var lastProgress = (at: NIODeadline.distantPast, bytes: 0)

    private var now: Instant {
        Instant(nanoseconds: Int64(clamping: NIODeadline.now().uptimeNanoseconds))
    }

    init(
        machine: consuming LinkMachine, number: UInt64, dialled: Address?,
        callbacks: LinkCallbacks, limits: LinkConnection.Limits, shared: SharedBuffers
    ) {
        self.shared = shared
        self.machine = machine
        self.number = number
        self.dialled = dialled
        self.callbacks = callbacks
        self.limits = limits
    }

    func channelActive(context: ChannelHandlerContext) {
        connection = LinkConnection(
            number: number, channel: context.channel, dialled: dialled, isProxied: isProxied)
        expectHandshakeStep(context)
        write(machine.opening(), context)
    }

    private func expectHandshakeStep(_ context: ChannelHandlerContext) {
        // The round trip beyond a proxy is unknown.
        let allowance =
            isProxied
            ? .seconds(25) : min(TCPStatus(of: context.channel).roundTrip * 8, .seconds(25))
        setDeadline(within: limits.handshake + allowance, context)
    }

    private func setDeadline(within time: TimeAmount, _ context: ChannelHandlerContext) {
        deadline?.cancel()
        deadline = context.eventLoop.assumeIsolated().scheduleTask(in: time) {
            self.timeOut(context)
        }
    }

    private func timeOut(_ context: ChannelHandlerContext) {
        reason = "the handshake timed out"
        hasTimedOut = true
        reportStall()
        // A silent peer may be a web server. The probe makes it respond, for a clearer error.
        guard let probe = machine.probe() else { return context.close(promise: nil) }
        write(probe, context)
        setDeadline(within: .seconds(1) + TCPStatus(of: context.channel).roundTrip * 2, context)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard connection != nil, !isClosing else { return }
        let buffer = unwrapInboundIn(data)
        do throws(LinkError) {
            let events = try machine.receive(Array(buffer.readableBytesView))
            for event in events { try handle(event, context) }
            // Check for retained blocks on every read, since the peer's old link may close late.
            if let peer, multiplexer != nil {
                multiplexer?.resume(from: shared.retained.withLock { $0.take(of: peer) })
            }
            pump(context)
            reportProgress(isMidMessage: events.isEmpty)
        } catch {
            fail(error, context)
        }
    }

    private func reportStall() {
        guard connection != nil, peer == nil || multiplexer != nil else { return }
        onStall?(ContinuousClock.now - opened, multiplexer?.bytesDelivered ?? 0)
        onStall = nil
    }

    private func reportProgress(isMidMessage: Bool) {
        let delivered = multiplexer?.bytesDelivered ?? 0
        guard peer != nil, let connection, isMidMessage || delivered > lastProgress.bytes,
            lastProgress.at + .milliseconds(500) <= .now()
        else { return }
        lastProgress = (.now(), delivered)
        callbacks.progress(connection)
    }

    private func handle(_ event: LinkMachine.Event, _ context: ChannelHandlerContext)
        throws(LinkError)
    {
        guard let connection else { return }
        switch event {
        case .send(let bytes):
            if !isTransferringRoot { expectHandshakeStep(context) }
            write(bytes, context)
            if isTransferringRoot, machine.isSendingRoot { continueRootWhenDrained(context) }
        case .established(let peer):
            deadline?.cancel()
            deadline = nil
            self.peer = peer.certificate.node
            multiplexer = machine.multiplexer(for: peer)
            callbacks.established(connection, peer)
            onHandshake?(nil)
            onHandshake = nil
        case .message(let bytes):
            guard !isClosing else { return }
            guard multiplexer != nil else { return callbacks.message(connection, bytes) }
            if let message = try multiplexer?.receive(bytes, now: now) {
                callbacks.message(connection, message)
            }
        case .transferringRoot:
            if isTransferringRoot, !reserveRootDownload() {
                reason = "other peers are already sending the root document"
                isClosing = true
                return context.close(promise: nil)
            }
            isTransferringRoot = true
            reason = "the transfer of the root document was interrupted"
            setDeadline(within: limits.rootFrame, context)
            guard machine.isSendingRoot else { return }
            onSendingRoot?()
            // A small buffer bounds the kernel's memory, and makes completed writes show progress.
            _ = context.channel.setOption(.socketOption(.so_sndbuf), value: 128 << 10)
        case .newRoot(let root): callbacks.newRoot(root)
        case .ended(let error):
            failure = error
            reason = "\(error)"
            close(context)
        }
    }

    /// Bounds the memory of unverified root documents. Outgoing connections are exempt, so that
    /// incoming ones cannot block a key rotation.
    private func reserveRootDownload() -> Bool {
        guard dialled == nil else { return true }
        return shared.rootDownloads.withLock { [number, limits] downloads in
            if downloads.count < limits.rootDownloads { downloads.insert(number) }
            return downloads.contains(number)
        }
    }

    private func continueRootWhenDrained(_ context: ChannelHandlerContext) {
        // The kernel takes more only after it has delivered several frames.
        setDeadline(within: limits.rootFrame * 8, context)
        let loopBound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        context.writeAndFlush(wrapOutboundOut(ByteBuffer())).whenSuccess {
            // A write can complete at once, so a direct call would recurse for every frame.
            loopBound.eventLoop.execute {
                let (handler, context) = loopBound.value
                handler.continueRoot(context)
            }
        }
    }

    private func continueRoot(_ context: ChannelHandlerContext) {
        guard context.channel.isActive else { return }
        do throws(LinkError) {
            for event in try machine.continueRoot() { try handle(event, context) }
        } catch {
            fail(error, context)
        }
    }

    private func fail(_ error: LinkError, _ context: ChannelHandlerContext) {
        // A mesh server that responds only after the timeout has still timed out.
        if !hasTimedOut || error == .webServer { (failure, reason) = (error, "\(error)") }
        write(machine.refusal(for: error), context)
        context.close(promise: nil)
    }

    func triggerUserOutboundEvent(
        context: ChannelHandlerContext, event: Any, promise: EventLoopPromise<Void>?
    ) {
        guard let outgoing = event as? Outgoing else {
            return context.triggerUserOutboundEvent(event, promise: promise)
        }
        switch outgoing {
        case .messages where isClosing: break
        case .messages(let messages) where multiplexer != nil:
            for message in messages {
                let isChunk: Bool = callbacks.hasFileChunk(message)
                multiplexer?.send(message, isChunk: isChunk)
            }
            pump(context)
        case .messages(let messages):
            do throws(LinkError) {
                var bytes: [UInt8] = []
                for message in messages { bytes += try machine.encrypt(message) }
                write(bytes, context)
            } catch {
                fail(error, context)
            }
        case .close: close(context)
        case .abort:
            reportStall()
            abort(context)
        }
        promise?.succeed()
    }

    /// Writes what the multiplexer releases, keeping the kernel's queue short.
    private func pump(_ context: ChannelHandlerContext) {
        while multiplexer != nil {
            let isReady = multiplexer?.isReady == true && bytesWaiting == bytesQueued
            let capacity = isReady ? TCPStatus(of: context.channel).writableBytes : 0
            var bytes: [UInt8] = []
            while let message = multiplexer?.next(isSocketFull: bytes.count >= capacity, now: now) {
                do throws(LinkError) { bytes += try machine.encrypt(message) } catch {
                    return fail(error, context)
                }
            }
            guard accountForQueue() else { return dropSlowReader(context) }
            if bytes.isEmpty { break }
            write(bytes, context)
        }
        guard multiplexer?.isReady == true, !isPolling else { return }
        isPolling = true
        context.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(50)) {
            self.isPolling = false
            self.pump(context)
        }
    }

    /// Returns false if the multiplexer's queue has grown beyond this link's share of memory.
    private func accountForQueue() -> Bool {
        let growth = (multiplexer?.bytesQueued ?? 0) - bytesQueued
        bytesQueued += growth
        return reserve(growth) || growth <= 0
    }

    private func reserve(_ byteCount: Int) -> Bool {
        bytesWaiting += byteCount
        let isUnderPressure = shared.add(byteCount) > limits.totalBytesMax
        return bytesWaiting <= (isUnderPressure ? limits.bytesUnderPressure : limits.bytesWaiting)
    }

    private func dropSlowReader(_ context: ChannelHandlerContext) {
        reason = "the peer stopped reading"
        retireMultiplexer()
        context.close(promise: nil)
    }

    /// Drops queued messages, and keeps incomplete incoming ones for the peer's next link.
    private func retireMultiplexer() {
        guard let peer, let remainder = multiplexer?.blocksToRetain else { return }
        shared.retained.withLock { $0.keep(remainder, of: peer) }
        multiplexer = nil
        isClosing = true
        _ = accountForQueue()
    }

    /// Closes after all earlier writes have been flushed.
    private func close(_ context: ChannelHandlerContext) {
        retireMultiplexer()
        context.writeAndFlush(wrapOutboundOut(ByteBuffer())).assumeIsolated().whenComplete { _ in
            context.close(promise: nil)
        }
    }

    private func abort(_ context: ChannelHandlerContext) {
        guard let channel = context.channel as? any SocketOptionProvider else {
            return context.close(promise: nil)
        }
        channel.setSoLinger(linger(l_onoff: 1, l_linger: 0)).assumeIsolated().whenComplete { _ in
            context.close(promise: nil)
        }
    }

    private func write(_ bytes: [UInt8], _ context: ChannelHandlerContext) {
        if bytes.isEmpty { return }
        if bytesWaiting == bytesQueued { lastDrain = .now() }
        guard reserve(bytes.count), .now() - lastDrain <= limits.write else {
            shared.add(-bytes.count)
            return dropSlowReader(context)
        }
        let count = bytes.count
        let loopBound = NIOLoopBound(self, eventLoop: context.eventLoop)
        let buffer = context.channel.allocator.buffer(bytes: bytes)
        context.writeAndFlush(wrapOutboundOut(buffer)).whenComplete { _ in
            loopBound.value.bytesWaiting -= count
            loopBound.value.shared.add(-count)
            loopBound.value.lastDrain = .now()
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        retireMultiplexer()
        shared.rootDownloads.withLock { [number] in _ = $0.remove(number) }
        if deadline != nil, dialled != nil, failure == nil, !hasTimedOut, !isTransferringRoot {
            failure = machine.closeError
            reason = "\(machine.closeError)"
        }
        deadline?.cancel()
        if let onHandshake {
            onHandshake(DialError(reason, stage: .handshake(failure)))
        } else if let connection {
            callbacks.closed(connection, failure, reason)
        }
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        reportStall()
        reason = "\(error)"
        context.close(promise: nil)
    }
}
