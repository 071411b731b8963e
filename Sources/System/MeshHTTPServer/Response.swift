// SPDX-License-Identifier: Apache-2.0

package import NIOCore
package import NIOHTTP1

/// A response, whose body is in memory or is produced as it is sent.
package struct Response: Sendable {
    package enum Body: Sendable {
        case bytes(ByteBuffer)
        case stream(@Sendable (ResponseWriter) async throws -> Void)

        package static let none = Body.bytes(ByteBuffer())
    }

    package var status: HTTPResponseStatus
    package var headers: Fields
    package var body: Body
    /// Whether the body streams until either side closes. Such a body is not compressed, because
    /// many streams can be open at once and each would need its own compressor.
    package var isEndless = false
    /// Whether a stream ends once the client closes its side. Otherwise a client that has left is
    /// noticed only when a write fails.
    package var endsWithInput: Bool = false
    /// Shared by copies of a response whose body never changes, which is then compressed once.
    package var compressedBodies: CompressedBodies?
    /// Tells whether the same request would still get this response. See `ReplayCache`.
    package var isCurrent: (@Sendable () -> Bool)?
    /// The handler's name for the error that it reports.
    package var errorCode: String?
    /// Whether the client asked for a delay, which therefore does not show that the server is slow.
    package var wasAskedToWait: Bool = false

    package init(status: HTTPResponseStatus, headers: Fields = [:], body: Body = .none) {
        self.status = status
        self.headers = headers
        self.body = body
    }
}

/// Receives the parts of a streamed response body.
package struct ResponseWriter: Sendable {
    private let sink: @Sendable (ByteBuffer) async throws -> Void

    /// This is nil if the body is compressed or relayed instead of going straight to a socket.
    package private(set) var connection: BodyChannel?

    package init(_ sink: @escaping @Sendable (ByteBuffer) async throws -> Void) {
        self.sink = sink
        connection = nil
    }

    init(channel: any Channel, isChunked: Bool) {
        connection = BodyChannel(channel: channel, isChunked: isChunked)
        sink = { piece in
            try await channel.eventLoop.flatSubmit { () -> EventLoopFuture<Void> in
                // An empty chunk would end the body.
                guard isChunked, piece.readableBytes > 0 else {
                    return channel.writeAndFlush(piece)
                }
                let size = String(piece.readableBytes, radix: 16)
                channel.write(ByteBuffer(string: size + "\r\n"), promise: nil)
                channel.write(piece, promise: nil)
                return channel.writeAndFlush(ByteBuffer(string: "\r\n"))
            }.get()
        }
    }

    /// Returns a writer that puts `label` before each part, so that producers can share a body.
    /// They may write at the same time only if the response is endless, and so is not compressed.
    package func labelled(with label: ByteBuffer) -> ResponseWriter {
        var writer = ResponseWriter { [sink] piece in
            var whole: ByteBuffer = label
            whole.writeImmutableBuffer(piece)
            try await sink(whole)
        }
        writer.connection = connection
        writer.connection?.labels.append(BodyChannel.Part(label))
        return writer
    }

    /// Returns a writer that calls `pause` before each part.
    package func waiting(for pause: @escaping @Sendable () async -> Void) -> ResponseWriter {
        var writer = ResponseWriter { [sink] piece in
            await pause()
            try await sink(piece)
        }
        writer.connection = connection
        return writer
    }

    /// Returns once the kernel has the bytes, so a slow client applies backpressure.
    package func write(_ buffer: ByteBuffer) async throws { try await sink(buffer) }
}
