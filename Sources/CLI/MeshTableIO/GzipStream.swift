// SPDX-License-Identifier: Apache-2.0

import CZlib
import MeshTable

/// Decompresses gzip a chunk at a time, including files of several members.
final class GzipStream {
    private let source: ByteStream
    /// zlib keeps a pointer to its stream, which therefore must not move.
    private let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
    private var input: Bytes = []
    private var isBetweenMembers = false

    init(_ source: @escaping ByteStream) throws {
        self.source = source
        stream.initialize(to: z_stream())
        guard
            inflateInit2_(stream, 16 + MAX_WBITS, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
                == Z_OK
        else { throw TableError("cannot start zlib") }
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    func read() throws -> [UInt8] {
        var output = [UInt8](repeating: 0, count: InputFile.chunkSize)
        while true {
            if input.isEmpty { input = try source()[...] }
            if isBetweenMembers {
                if input.isEmpty { return [] }
                inflateReset(stream)
            }
            let status = input.withUnsafeMutableBufferPointer { from in
                output.withUnsafeMutableBufferPointer { to in
                    stream.pointee.next_in = from.baseAddress
                    stream.pointee.avail_in = uInt(from.count)
                    stream.pointee.next_out = to.baseAddress
                    stream.pointee.avail_out = uInt(to.count)
                    return inflate(stream, Z_NO_FLUSH)
                }
            }
            guard status == Z_OK || status == Z_STREAM_END else {
                throw TableError(
                    "the gzip data is \(status == Z_BUF_ERROR ? "truncated" : "corrupt")")
            }
            input = input.suffix(Int(stream.pointee.avail_in))
            isBetweenMembers = status == Z_STREAM_END
            if stream.pointee.avail_out < output.count {
                output.removeLast(Int(stream.pointee.avail_out))
                return output
            }
        }
    }
}
