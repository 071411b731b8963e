// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import NIOHTTP1

/// Splits a connection's input into requests while the fast parser `PlainHead` accepts their heads.
///
/// Any other input hands the connection to SwiftNIO's parser permanently. The handover happens
/// between two requests, so the parsers never have to agree on where a request ends.
final class RequestScanner: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    /// The most input that SwiftNIO's parser may buffer.
    private static let undecodedBytesMax = 1 << 18

    private let connection: HTTPConnection
    private var bodyBytesLeft: Int = 0
    private var hasHandedOver: Bool = false
    private var isScanning: Bool = false
    /// Input that arrived during a scan: SwiftNIO drains a socket when a write to it fails.
    private var deferred: ByteBuffer?

    init(for connection: HTTPConnection) { self.connection = connection }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var input: ByteBuffer = unwrapInboundIn(data)
        guard !isScanning else {
            deferred.setOrWriteBuffer(&input)
            return
        }
        isScanning = true
        scan(&input, context)
        while var more = deferred.take() { scan(&more, context) }
        isScanning = false
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if bodyBytesLeft > 0, case ChannelEvent.inputClosed? = event as? ChannelEvent {
            context.fireErrorCaught(HTTPParserError.invalidEOFState)
        }
        context.fireUserInboundEventTriggered(event)
    }

    private func scan(_ input: inout ByteBuffer, _ context: ChannelHandlerContext) {
        if hasHandedOver { return context.fireChannelRead(wrapInboundOut(input)) }
        while input.readableBytes > 0 {
            if bodyBytesLeft > 0,
                let piece = input.readSlice(length: min(bodyBytesLeft, input.readableBytes))
            {
                bodyBytesLeft -= piece.readableBytes
                connection.receive(.body(piece))
            } else {
                if connection.replayResponse(to: input) { return }
                let plain: PlainHead? = input.withUnsafeReadableBytes { raw in
                    raw.withMemoryRebound(to: UInt8.self) { PlainHead($0) }
                }
                guard let plain else { return handOver(input, context) }
                input.moveReaderIndex(forwardBy: plain.byteCount)
                bodyBytesLeft = plain.bodyLength
                connection.receive(.head(plain.head))
            }
            if bodyBytesLeft == 0 { connection.receive(.end) }
        }
    }

    private func handOver(_ input: ByteBuffer, _ context: ChannelHandlerContext) {
        var limits = NIOHTTPDecoderLimitConfiguration()
        limits.maxHeaderFieldSize = HTTPServer.fieldBytesMax
        limits.maxHeaderListSize = HTTPServer.headBytesMax
        limits.maxHeaderFieldCount = HTTPServer.fieldCountMax
        let parser = ByteToMessageHandler(
            HTTPRequestDecoder(leftOverBytesStrategy: .dropBytes, limitConfiguration: limits),
            maximumBufferSize: Self.undecodedBytesMax)
        do { try context.pipeline.syncOperations.addHandler(parser, position: .after(self)) } catch
        {
            return context.fireErrorCaught(error)
        }
        hasHandedOver = true
        context.fireChannelRead(wrapInboundOut(input))
    }
}
