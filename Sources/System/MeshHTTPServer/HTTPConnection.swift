// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOHTTP1

/// Serves the requests of one client connection, one at a time.
///
/// A response that needs no waiting is produced on the connection's event loop, because a thread
/// switch would cost more than a typical read or write. Pipelined requests (RFC 9112, §9.3.2) are
/// queued, and the socket is not read until the queue is empty.
final class HTTPConnection: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = Never
    typealias OutboundOut = ByteBuffer

    private enum Phase {
        case idle
        /// The handler examines the head on another thread.
        case admitting
        /// The body is being collected in memory.
        case reading(Reading)
        /// The handler is running, and reads the body as it arrives.
        case streaming(Request, BodyBuffer)
        /// The response has been sent early, and the rest of the body is dropped.
        case discarding
        /// The request is complete, and its response is being produced or sent.
        case responding(Request)
    }

    private typealias Reading = (request: Request, terms: Acceptance)

    /// A client that has gone looks like one that has only finished sending, so it gets this long.
    private static let halfCloseGrace: TimeAmount = .seconds(1)

    private let departure: ClientDeparture = ClientDeparture()
    private let server: HTTPServer
    private let monitor: TransferMonitor
    private let gate: ConnectionGuard?
    private let peer: Peer
    private var context: ChannelHandlerContext?
    /// Tells whether a repeat of the current request may be answered from the response cache.
    private var readmits: Admission.Readmission?
    private var observer: Admission.Observer?
    /// What the handler adds to any response to the current request.
    private var extraHeaders: Fields = [:]
    private var phase = Phase.idle
    private var isSending = false
    private var shouldClose = false
    private let idleTimer = IdleTimer()
    private var stream: Task<Void, Never>?
    private var streamEndsWithInput: Bool = false
    /// The parts of pipelined requests. It holds at most the input of one socket read.
    private var pending = CircularBuffer<RequestPart>()
    private var parserError: HTTPParserError?
    private var isProcessing = false
    /// True from the first part of a socket read until `channelReadComplete`.
    private var isInRead = false
    private var (isInputClosed, isClosing) = (false, false)
    private var isReadPaused = false

    /// The request whose body is arriving.
    private var incomplete: Request? {
        switch phase {
        case .reading(let reading): reading.request
        case .streaming(let request, _): request
        case .idle, .admitting, .discarding, .responding: nil
        }
    }

    private var streamedBody: BodyBuffer? {
        if case .streaming(_, let body) = phase { body } else { nil }
    }

    init(server: HTTPServer, monitor: TransferMonitor, gate: ConnectionGuard?, peer: Peer) {
        (self.server, self.monitor, self.gate, self.peer) = (server, monitor, gate, peer)
    }

    // MARK: The connection

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelActive(context: ChannelHandlerContext) {
        idleTimer.start(on: context.channel) {
            guard case .idle = self.phase else { return true }
            return self.isSending || self.monitor.isDelivering
        }
        context.fireChannelActive()
    }

    func channelInactive(context: ChannelHandlerContext) {
        idleTimer.cancel()
        departure.announce()
        stream?.cancel()
        streamedBody?.end(.failure(.bodyInterrupted))
        phase = .idle
        context.fireChannelInactive()
    }

    /// On shutdown, the current response is finished and no further request is accepted.
    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case ChannelEvent.inputClosed? = event as? ChannelEvent {
            isInputClosed = true
            if stream != nil, streamEndsWithInput { return context.close(promise: nil) }
            if isResponding {
                context.eventLoop.scheduleTask(in: Self.halfCloseGrace) { [departure] in
                    departure.announce()
                }
            }
            // Complete requests still get their responses; an incomplete body fails.
            return processPending(context)
        }
        if event is TransferMonitor.InputTimedOut { return abandonBody(context) }
        guard event is ServerShutdown else { return context.fireUserInboundEventTriggered(event) }
        shouldClose = true
        stream?.cancel()
        if case .responding = phase { return }
        if !isSending { context.close(promise: nil) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard let parserError = error as? HTTPParserError else {
            // The decoder also rejects all input after a parse error, which is handled already.
            let isHandled = isClosing || isResponding || self.parserError != nil
            if error is ByteToMessageDecoderError, isHandled { return }
            return context.close(promise: nil)
        }
        self.parserError = parserError
        processPending(context)
    }

    private func refuse(_ parserError: HTTPParserError, _ context: ChannelHandlerContext) {
        let failure: HTTPFailure =
            parserError == .headerOverflow ? .headTooLarge : .malformed("\(parserError)")
        if let incomplete { return refuse(failure, incomplete, context: context) }
        guard case .idle = phase else { return context.close(promise: nil) }
        if parserError == .invalidMethod { server.handler.didReceiveOtherProtocol(from: peer) }
        shouldClose = true
        phase = .discarding
        send(server.handler.response(for: failure), .unparsed, context: context)
    }

    // MARK: The request

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        receive(RequestPart(unwrapInboundIn(data)))
    }

    func receive(_ part: RequestPart) {
        guard !isClosing, let context else { return }
        isInRead = true
        pending.append(part)
        processPending(context)
    }

    /// Answers from the cache, unless earlier requests are still to be answered.
    ///
    /// - Returns: whether the input was one request, and has been answered.
    func replayResponse(to input: ByteBuffer) -> Bool {
        guard case .idle = phase, !isSending, !isClosing, !shouldClose, pending.isEmpty,
            let context,
            context.channel.isWritable,
            let cached = server.cache.response(to: input, from: peer, dates: server.dates)
        else { return false }
        gate?.noteRequest()
        idleTimer.noteActivity()
        server.handler.willSend(cached.status, requestedAt: idleTimer.lastActive)
        context.writeAndFlush(wrapOutboundOut(cached.bytes), promise: nil)
        return true
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        processPending(context)
        context.fireChannelWritabilityChanged()
    }

    /// Whether another request has to wait.
    private var isResponding: Bool {
        switch phase {
        case .admitting, .responding: true
        case .idle: isSending
        case .reading, .streaming, .discarding: false
        }
    }

    private func processPending(_ context: ChannelHandlerContext) {
        if isProcessing || isClosing { return }
        isProcessing = true
        while !pending.isEmpty, !isResponding, !isClosing, context.channel.isWritable {
            switch pending.removeFirst() {
            case .head(let head): beginRequest(head, context)
            case .body(var buffer): receiveBody(&buffer, context)
            case .end: finishRequest(context)
            }
        }
        isProcessing = false
        if !isInRead { watchBody(context) }
        if isResponding || isClosing || !context.channel.isWritable { return }
        if isInputClosed, pending.isEmpty, !isSending { return closeAfterDelivery(context) }
        if let parserError {
            self.parserError = nil
            return refuse(parserError, context)
        }
        resumeReading(context)
    }

    private func resumeReading(_ context: ChannelHandlerContext) {
        guard isReadPaused, streamedBody?.isFull != true else { return }
        isReadPaused = false
        context.read()
    }

    /// Applies backpressure while the client does not read its responses, or the handler of a
    /// streamed body is behind.
    func read(context: ChannelHandlerContext) {
        let isBehind: Bool = !pending.isEmpty || streamedBody?.isFull == true
        isReadPaused = !isClosing && (isBehind || !context.channel.isWritable)
        if !isReadPaused { context.read() }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        isInRead = false
        watchBody(context)
        context.fireChannelReadComplete()
    }

    /// Times the rest of a body, but only while the server is ready to read it.
    private func watchBody(_ context: ChannelHandlerContext) {
        if isClosing { return }
        var isReady: Bool { pending.isEmpty && !isSending && context.channel.isWritable }
        switch phase {
        case .reading where isReady: monitor.expect(.body)
        case .streaming(_, let body):
            monitor.expect(.body, isPaused: !isReady || body.isFull || body.awaitsContinue)
        case .discarding where isReady: monitor.expect(.discardedBody)
        default: monitor.expect(.nothing)
        }
    }

    private func abandonBody(_ context: ChannelHandlerContext) {
        guard let incomplete else { return closeAfterDelivery(context) }
        refuse(.bodyTimeout, incomplete, context: context)
    }

    private func beginRequest(_ head: RequestHead, _ context: ChannelHandlerContext) {
        idleTimer.noteActivity()
        gate?.noteRequest()
        let request: Request
        do { request = try Request(head, from: peer, departure: departure) } catch {
            // The framing of an invalid head cannot be trusted, so the connection closes.
            var framing = head.framing
            framing.isKeptAlive = false
            phase = .discarding
            return send(server.handler.response(for: error), framing, context: context)
        }
        if let admission = server.handler.admit(request, mayBlock: false) {
            return proceed(request, admission, context: context)
        }
        phase = .admitting
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        let (handler, loop) = (server.handler, context.eventLoop)
        Task(executorPreference: server.executor) {
            let admission = handler.admit(request, mayBlock: true)
            loop.execute {
                let (connection, context) = bound.value
                guard case .admitting = connection.phase else { return }
                guard let admission else { return context.close(promise: nil) }
                connection.proceed(request, admission, context: context)
                connection.processPending(context)
            }
        }
    }

    private func proceed(_ request: Request, _ admission: Admission, context: ChannelHandlerContext)
    {
        (extraHeaders, readmits) = (admission.headers, admission.readmits)
        observer = admission.observer
        let expectsContinue = request.headers[.expect]?.lowercased() == "100-continue"
        let response: Response
        switch admission.verdict {
        case .respond(let early): response = early
        case .accept(let terms):
            do {
                let waits =
                    try request.bodyLength(atMost: terms.limit.bytes) != 0 && expectsContinue
                if terms.limit.isStreamed {
                    return try streamBody(of: (request, terms), awaitsContinue: waits, context)
                }
                if waits { sendContinue(context) }
                phase = .reading((request, terms))
                return
            } catch { response = server.handler.response(for: error) }
        }
        // A client that waits for 100 Continue may next send its body, or another request.
        respondEarly(response, to: request, closes: expectsContinue, context: context)
    }

    private func sendContinue(_ context: ChannelHandlerContext) {
        let head = ByteBuffer(string: "HTTP/1.1 100 Continue\r\n\r\n")
        context.writeAndFlush(wrapOutboundOut(head), promise: nil)
    }

    private func streamBody(
        of reading: Reading, awaitsContinue: Bool, _ context: ChannelHandlerContext
    ) throws {
        let terms: Acceptance = reading.terms
        guard terms.memory.acquire(BodyBuffer.memoryCharge) else { throw HTTPFailure.tooManyBodies }
        let body = BodyBuffer(limit: terms.limit.bytes, awaitsContinue: awaitsContinue) {
            needsContinue in
            if needsContinue { self.sendContinue(context) }
            self.processPending(context)
        }
        var request: Request = reading.request
        try request.streamBody(from: body.source(on: context.eventLoop))
        phase = .streaming(reading.request, body)
        runHandler((request, terms), context)
    }

    private func discardBody() {
        streamedBody?.end(.failure(.bodyInterrupted))
        phase = .discarding
    }

    /// Responds before the whole request has arrived, and discards the rest.
    private func respondEarly(
        _ response: Response, to request: Request, closes: Bool, context: ChannelHandlerContext
    ) {
        discardBody()
        var (response, framing) = (response, request.head.framing)
        if closes { framing.isKeptAlive = false }
        server.complete(&response, to: request, adding: extraHeaders)
        send(response, framing, to: request, context: context)
    }

    private func receiveBody(_ buffer: inout ByteBuffer, _ context: ChannelHandlerContext) {
        let count = buffer.readableBytes
        switch phase {
        case .reading(var reading):
            // Drop the second reference to the body, so that appending does not copy it.
            phase = .idle
            let limit = reading.terms.limit.bytes
            guard count <= limit - reading.request.body.count else {
                return refuse(
                    .bodyTooLarge(bytes: nil, limit: limit), reading.request, context: context)
            }
            guard reading.terms.memory.acquire(count) else {
                return refuse(.tooManyBodies, reading.request, context: context)
            }
            buffer.withUnsafeReadableBytes { reading.request.body.append(contentsOf: $0) }
            phase = .reading(reading)
        case .streaming(let request, let body):
            do { try body.append(buffer) } catch { refuse(error, request, context: context) }
        case .idle, .admitting, .discarding, .responding: break
        }
    }

    private func refuse(_ failure: HTTPFailure, _ request: Request, context: ChannelHandlerContext)
    {
        streamedBody?.end(.failure(failure))
        let response = server.handler.response(for: failure)
        respondEarly(response, to: request, closes: true, context: context)
    }

    private func finishRequest(_ context: ChannelHandlerContext) {
        monitor.expect(.nothing)
        switch phase {
        case .reading(let reading):
            phase = .responding(reading.request)
            runHandler(reading, context)
        case .streaming(let request, let body):
            phase = .responding(request)
            body.end(.success(()))
        case .discarding:
            phase = .idle
        case .idle, .admitting, .responding: break
        }
    }

    // MARK: The response

    private func runHandler(_ reading: Reading, _ context: ChannelHandlerContext) {
        let terms = reading.terms
        let result: HandlerResult
        do { result = try terms.respond(reading.request) } catch {
            result = .now(server.handler.response(for: error))
        }
        if case .now(let response) = result { return reply(terms.memory) { response } }
        let bound = NIOLoopBound(self, eventLoop: context.eventLoop)
        result.resolve(on: server.executor, isUrgent: terms.isUrgent) {
            [memory = terms.memory] make in
            // Build the response on the event loop, to keep the store's writer thread free.
            bound.eventLoop.execute { bound.value.reply(memory, with: make) }
        }
    }

    private func reply(_ memory: QuotaClaim, with make: () throws -> Response) {
        memory.release()
        var response: Response
        do { response = try make() } catch { response = server.handler.response(for: error) }
        guard let context else { return }
        if case .streaming(let request, let body) = phase {
            respondEarly(response, to: request, closes: body.awaitsContinue, context: context)
            return
        }
        // The client may have gone meanwhile.
        guard case .responding(let request) = phase else { return }
        server.complete(&response, to: request, adding: extraHeaders)
        send(response, request.head.framing, to: request, context: context)
    }

    private func send(
        _ response: Response, _ framing: Framing, to request: Request? = nil,
        context: ChannelHandlerContext
    ) {
        isSending = true
        let isLast = shouldClose || (isInputClosed && pending.isEmpty)
        var framing: Framing = framing
        framing.isKeptAlive = framing.keepsAlive(response.body) && !isLast
        let encoded = EncodedResponse(response, framing, dateLines: server.dates.lines)
        if let readmits, let request, framing.isKeptAlive {
            server.cache.store(
                encoded, of: response, to: request, readmits: readmits, on: context.eventLoop)
        }
        server.handler.willSend(response.status, requestedAt: idleTimer.lastActive)
        if let request { observer?(request, response, idleTimer.lastActive) }
        context.write(wrapOutboundOut(encoded.bytes), promise: nil)
        switch encoded.remainder {
        case nil: break
        case .bytes(let buffer): context.write(wrapOutboundOut(buffer), promise: nil)
        case .stream(let produce):
            streamEndsWithInput = response.endsWithInput
            if streamEndsWithInput, isInputClosed { return context.close(promise: nil) }
            return start(produce, framing.isKeptAlive, inChunks: encoded.isChunked, on: context)
        }
        finishResponse(framing.isKeptAlive, context)
    }

    private func start(
        _ produce: @escaping @Sendable (ResponseWriter) async throws -> Void, _ keepsAlive: Bool,
        inChunks: Bool, on context: ChannelHandlerContext
    ) {
        context.flush()
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        let writer = ResponseWriter(channel: context.channel, isChunked: inChunks)
        stream = Task(executorPreference: server.executor) {
            let isComplete = (try? await produce(writer)) != nil
            bound.eventLoop.execute {
                let (connection, context) = bound.value
                connection.stream = nil
                // Omit the final chunk, so that a truncated response does not look complete.
                guard isComplete else { return context.close(promise: nil) }
                if inChunks { context.write(NIOAny(ByteBuffer(string: "0\r\n\r\n")), promise: nil) }
                connection.finishResponse(keepsAlive, context)
            }
        }
    }

    private func finishResponse(_ keepsAlive: Bool, _ context: ChannelHandlerContext) {
        idleTimer.noteActivity()
        isSending = false
        if case .responding = phase { phase = .idle }
        // The write can re-enter `processPending`, which must not start another request then.
        if !keepsAlive || shouldClose { isClosing = true }
        context.flush()
        guard isClosing else { return processPending(context) }
        // Many clients read the response only after they have sent the whole request.
        let isEarly = if case .discarding = phase { true } else { false }
        closeAfterDelivery(context, expecting: isEarly ? .discardedBody : .nothing)
    }

    private func closeAfterDelivery(
        _ context: ChannelHandlerContext, expecting input: TransferMonitor.Input = .nothing
    ) {
        isClosing = true
        if streamedBody != nil { discardBody() }
        pending.removeAll()
        monitor.closeAfterDelivery(expecting: input)
        resumeReading(context)
    }
}
