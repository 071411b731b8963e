// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import NIOCore

extension NIOFileHandle {
    private static let pieceByteCount = 1 << 18

    /// Copies a range to the client through this process, then closes the file. Blocks on the disk.
    func send(_ range: Range<Int>, to writer: ResponseWriter) async throws {
        defer { try? close() }
        var offset = range.lowerBound
        while offset < range.upperBound {
            let piece = try read(min(Self.pieceByteCount, range.upperBound - offset), at: offset)
            offset += piece.readableBytes
            try await writer.write(piece)
        }
    }

    private func read(_ count: Int, at offset: Int) throws -> ByteBuffer {
        try withUnsafeFileDescriptor { descriptor in
            var buffer = ByteBuffer()
            let read = buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { space in
                max(0, pread(descriptor, space.baseAddress, count, off_t(offset)))
            }
            guard read > 0 else { throw HTTPFailure.fileTruncated }
            return buffer
        }
    }
}
