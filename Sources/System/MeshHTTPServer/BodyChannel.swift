// SPDX-License-Identifier: Apache-2.0

package import NIOCore

/// Writes to a streamed response from its event loop, so that one task can serve many responses.
package struct BodyChannel: Sendable {
    /// A part of a body, framed once for any number of responses.
    package struct Part: Sendable {
        fileprivate let bytes: ByteBuffer
        fileprivate private(set) var chunk: ByteBuffer = ByteBuffer()

        package init(_ bytes: ByteBuffer) {
            self.bytes = bytes
            // An empty chunk would end the body.
            guard bytes.readableBytes > 0 else { return }
            chunk.writeString(String(bytes.readableBytes, radix: 16) + "\r\n")
            chunk.writeImmutableBuffer(bytes)
            chunk.writeString("\r\n")
        }
    }

    let channel: any Channel
    let isChunked: Bool
    /// These precede each part. See `ResponseWriter.labelled(with:)`.
    var labels: [Part] = []

    package var eventLoop: any EventLoop { channel.eventLoop }

    /// Call this on `eventLoop`, and only while the response's producer is running.
    ///
    /// - Parameter done: runs once the kernel has the bytes. A failure closes the connection.
    package func write(_ part: Part, done: @escaping @Sendable () -> Void) {
        for label in labels { channel.write(isChunked ? label.chunk : label.bytes, promise: nil) }
        channel.writeAndFlush(isChunked ? part.chunk : part.bytes).whenComplete {
            [channel] result in
            if case .success = result { done() } else { channel.close(promise: nil) }
        }
    }
}
