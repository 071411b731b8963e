// SPDX-License-Identifier: Apache-2.0

internal import CZlib
internal import CZstd
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// How an answer can be made shorter for its way (RFC 9110, §8.4.1; zstd: RFC 9659).
enum ContentCoding: String, CaseIterable {
    case zstd, gzip

    /// Fewest bytes of an answer for which that is worth the work.
    static let byteCountMin = 4096
    /// So many bytes are made shorter at once, on the connection's loop, where others wait.
    static let pieceByteCount = 1 << 16

    /// The shortest that a client takes; nil where it takes none.
    static func accepted(by request: Request) -> Self? {
        let field = request.headers[.acceptEncoding]
        return allCases.first { Accept.names($0.rawValue, in: field) }
    }
}

extension Response {
    /// The answer, shorter where it is long and its client takes it so.
    ///
    /// One with an entity tag stays as it is: the tag names its bytes.
    func coded(for request: Request) -> Response {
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
        if let known = codedBodies?[coding] {
            (response.headers[.contentEncoding], response.body) = (coding.rawValue, .bytes(known))
            return response
        }
        guard let codec = ContentCodec(coding) else { return response }
        response.headers[.contentEncoding] = coding.rawValue
        switch body {
        case .bytes(let buffer) where buffer.readableBytes <= ContentCoding.pieceByteCount:
            let coded = codec.encode(buffer, isLast: true)
            codedBodies?.store(coded, in: coding)
            response.body = .bytes(coded)
        case .bytes(let buffer):
            response.body = .stream { [codedBodies] writer in
                var (rest, whole) = (buffer, ByteBuffer())
                while let piece = rest.readSlice(
                    length: max(1, min(rest.readableBytes, ContentCoding.pieceByteCount)))
                {
                    let coded = codec.encode(piece, isLast: rest.readableBytes == 0)
                    if codedBodies != nil { whole.writeImmutableBuffer(coded) }
                    try await writer.write(coded)
                }
                codedBodies?.store(whole, in: coding)
            }
        case .stream(let produce): response.body = Self.coded(by: codec, produce)
        }
        return response
    }

    private static func coded(
        by codec: ContentCodec, _ produce: @escaping @Sendable (ResponseWriter) async throws -> Void
    ) -> Body {
        .stream { writer in
            try await produce(
                ResponseWriter { try await writer.write(codec.encode($0, isLast: false)) })
            try await writer.write(codec.encode(ByteBuffer(), isLast: true))
        }
    }
}

/// Codes one answer, part by part.
final class ContentCodec: Sendable {
    private let worker: Mutex<any CodecWorker>

    /// Nil where there is no memory for it.
    init?(_ coding: ContentCoding) {
        switch coding {
        case .zstd:
            guard let made = ZstdWorker() else { return nil }
            worker = Mutex(made)
        case .gzip:
            guard let made = GzipWorker() else { return nil }
            worker = Mutex(made)
        }
    }

    /// Codes the next part so that whoever gets it can read all of it.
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

/// How many bytes are made at once.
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
        var left = 1
        while left > 0 {
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: stepByteCount) { room in
                var made = ZSTD_outBuffer(dst: room.baseAddress, size: room.count, pos: 0)
                left = ZSTD_compressStream2(
                    context, &made, &input, isLast ? ZSTD_e_end : ZSTD_e_flush)
                precondition(ZSTD_isError(left) == 0, "libzstd takes any bytes")
                return made.pos
            }
        }
    }
}

private final class GzipWorker: CodecWorker {
    /// What zlib keeps points back to it, so it stays where it is.
    private let state: UnsafeMutablePointer<z_stream>

    init?() {
        state = .allocate(capacity: 1)
        state.initialize(to: z_stream())
        // 16 more than the window's bits asks for the head and the end of gzip (RFC 1952).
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
            output.writeWithUnsafeMutableBytes(minimumWritableBytes: stepByteCount) { room in
                let count = min(room.count, stepByteCount)
                state.pointee.next_out = room.bindMemory(to: UInt8.self).baseAddress
                state.pointee.avail_out = UInt32(count)
                deflate(state, isLast ? Z_FINISH : Z_SYNC_FLUSH)
                isFull = state.pointee.avail_out == 0
                return count - Int(state.pointee.avail_out)
            }
        }
        state.pointee.next_in = nil
    }
}
