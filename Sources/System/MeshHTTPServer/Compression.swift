// SPDX-License-Identifier: Apache-2.0

internal import CZlib
internal import CZstd
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// A compression format for responses (RFC 9110, §8.4.1, and RFC 9659 for zstd).
enum ContentCoding: String, CaseIterable {
    case zstd, gzip

    /// A smaller body is not worth compressing.
    static let byteCountMin = 4096
    /// The most bytes compressed in one step, because a step may block the event loop.
    static let pieceByteCount = 1 << 16

    static func accepted(by request: Request) -> Self? {
        let field = request.headers[.acceptEncoding]
        return allCases.first { Accept.includes($0.rawValue, in: field) }
    }
}

extension Response {
    /// Compresses the response if it is large enough and the client accepts a coding.
    ///
    /// A response with an entity tag is left alone, because the tag identifies its exact bytes.
    func compressed(for request: Request) -> Response {
        guard status == .ok, !headers.has(.eTag), !headers.has(.contentEncoding) else {
            return self
        }
        switch body {
        case .bytes(let buffer) where buffer.readableBytes >= ContentCoding.byteCountMin: break
        case .stream where !isEndless: break
        default: return self
        }
        var response = self
        response.headers[.vary] = "Accept-Encoding"
        guard let coding = ContentCoding.accepted(by: request) else { return response }
        if let cached = compressedBodies?[coding] {
            (response.headers[.contentEncoding], response.body) = (coding.rawValue, .bytes(cached))
            return response
        }
        guard let codec = BodyCompressor(coding) else { return response }
        response.headers[.contentEncoding] = coding.rawValue
        switch body {
        case .bytes(let buffer) where buffer.readableBytes <= ContentCoding.pieceByteCount:
            let output = codec.encode(buffer, isLast: true)
            compressedBodies?.store(output, in: coding)
            response.body = .bytes(output)
        case .bytes(let buffer):
            response.body = .stream { [compressedBodies] writer in
                var (rest, collected) = (buffer, ByteBuffer())
                while let piece = rest.readSlice(
                    length: max(1, min(rest.readableBytes, ContentCoding.pieceByteCount)))
                {
                    let output = codec.encode(piece, isLast: rest.readableBytes == 0)
                    if compressedBodies != nil { collected.writeImmutableBuffer(output) }
                    try await writer.write(output)
                }
                compressedBodies?.store(collected, in: coding)
            }
        case .stream(let produce): response.body = Self.compressed(by: codec, produce)
        }
        return response
    }

    private static func compressed(
        by codec: BodyCompressor,
        _ produce: @escaping @Sendable (ResponseWriter) async throws -> Void
    ) -> Body {
        .stream { writer in
            try await produce(
                ResponseWriter { try await writer.write(codec.encode($0, isLast: false)) })
            try await writer.write(codec.encode(ByteBuffer(), isLast: true))
        }
    }
}

/// Compresses one response body incrementally.
final class BodyCompressor: Sendable {
    private let worker: Mutex<any CodecWorker>

    /// Returns nil if memory cannot be allocated.
    init?(_ coding: ContentCoding) {
        switch coding {
        case .zstd:
            guard let created = ZstdWorker() else { return nil }
            worker = Mutex(created)
        case .gzip:
            guard let created = GzipWorker() else { return nil }
            worker = Mutex(created)
        }
    }

    /// Compresses and flushes the next part, so that the client can decode it at once.
    func encode(_ part: ByteBuffer, isLast: Bool) -> ByteBuffer {
        var output = ByteBuffer()
        worker.withLock { worker in
            part.withUnsafeReadableBytes { worker.encode($0, isLast: isLast, to: &output) }
        }
        return output
    }
}

private protocol CodecWorker: AnyObject {
    func encode(_ part: UnsafeRawBufferPointer, isLast: Bool, to output: inout ByteBuffer)
}

/// The output space that each call into the library is given.
private let stepByteCount = 1 << 16

private final class ZstdWorker: CodecWorker {
    private let context: OpaquePointer

    init?() {
        guard let context = ZSTD_createCCtx() else { return nil }
        self.context = context
        ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, 1)
    }

    deinit { ZSTD_freeCCtx(context) }

    func encode(_ part: UnsafeRawBufferPointer, isLast: Bool, to output: inout ByteBuffer) {
        var input = ZSTD_inBuffer(src: part.baseAddress, size: part.count, pos: 0)
        var unflushed = 1
        while unflushed > 0 {
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: stepByteCount) { space in
                var destination = ZSTD_outBuffer(dst: space.baseAddress, size: space.count, pos: 0)
                unflushed = ZSTD_compressStream2(
                    context, &destination, &input, isLast ? ZSTD_e_end : ZSTD_e_flush)
                precondition(ZSTD_isError(unflushed) == 0, "libzstd can compress any input")
                return destination.pos
            }
        }
    }
}

private final class GzipWorker: CodecWorker {
    /// zlib's internal state points back to this structure, so its address must be stable.
    private let state: UnsafeMutablePointer<z_stream>

    init?() {
        state = .allocate(capacity: 1)
        state.initialize(to: z_stream())
        // Adding 16 to the window bits selects the gzip header and trailer (RFC 1952).
        let code = deflateInit2_(
            state, 1, Z_DEFLATED, MAX_WBITS + 16, 8, Z_DEFAULT_STRATEGY, ZLIB_VERSION,
            Int32(MemoryLayout<z_stream>.size))
        if code != Z_OK { return nil }
    }

    deinit {
        deflateEnd(state)
        state.deallocate()
    }

    func encode(_ part: UnsafeRawBufferPointer, isLast: Bool, to output: inout ByteBuffer) {
        state.pointee.next_in = UnsafeMutablePointer(
            mutating: part.bindMemory(to: UInt8.self).baseAddress)
        state.pointee.avail_in = UInt32(part.count)
        var isFull = true
        while isFull {
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: stepByteCount) { space in
                let count = min(space.count, stepByteCount)
                state.pointee.next_out = space.bindMemory(to: UInt8.self).baseAddress
                state.pointee.avail_out = UInt32(count)
                deflate(state, isLast ? Z_FINISH : Z_SYNC_FLUSH)
                isFull = state.pointee.avail_out == 0
                return count - Int(state.pointee.avail_out)
            }
        }
        state.pointee.next_in = nil
    }
}
