// SPDX-License-Identifier: Apache-2.0

internal import CZstd

/// Wraps libzstd's compression and decompression contexts. All links of a thread share an instance.
///
/// Each call handles one complete zstd frame (RFC 8878), which may refer to a history that the
/// caller supplies. No other state persists between calls, so a link needs no context of its own.
package final class Zstd {
    /// The first four bytes of every frame, which are not sent.
    private static let magic: [UInt8] = [0x28, 0xb5, 0x2f, 0xfd]

    private let compressor: OpaquePointer
    private let decompressor: OpaquePointer

    /// Returns nil if the contexts cannot be allocated.
    package init?() {
        guard let compressor = ZSTD_createCCtx(), let decompressor = ZSTD_createDCtx() else {
            return nil
        }
        (self.compressor, self.decompressor) = (compressor, decompressor)
        ZSTD_CCtx_setParameter(compressor, ZSTD_c_compressionLevel, CompressionTuning.level)
        ZSTD_CCtx_setParameter(compressor, ZSTD_c_minMatch, CompressionTuning.matchMin)
    }

    deinit {
        ZSTD_freeCCtx(compressor)
        ZSTD_freeDCtx(decompressor)
    }

    /// Compresses bytes into a frame without the magic number.
    ///
    /// - Parameter history: bytes that both ends have. References near its end are the cheapest.
    /// - Returns: nil if the frame would not be shorter than the input.
    func compress(_ bytes: [UInt8], after history: ArraySlice<UInt8>) -> [UInt8]? {
        let capacity = bytes.count + Self.magic.count
        var frame = Self.withOutput(capacity, from: bytes, after: history) {
            output, input, history in
            // Clear any state left by a failed call.
            ZSTD_CCtx_reset(compressor, ZSTD_reset_session_only)
            ZSTD_CCtx_refPrefix(compressor, history.baseAddress, history.count)
            return ZSTD_compress2(
                compressor, output.baseAddress, output.count, input.baseAddress, input.count)
        }
        guard frame.starts(with: Self.magic), frame.count < capacity else { return nil }
        frame.removeFirst(Self.magic.count)
        return frame
    }

    /// Decompresses a frame without the magic number.
    ///
    /// - Parameters:
    ///   - history: must include the sender's history, and end where that ended.
    ///   - limit: a frame that declares a larger size, or no size, is not decompressed.
    /// - Returns: nil if the frame is invalid or does not have its declared size.
    func decompress(
        _ frame: ArraySlice<UInt8>, after history: ArraySlice<UInt8>, upTo limit: Int
    ) -> [UInt8]? {
        let fullFrame = Self.magic + frame
        let (declaredSize, length) = fullFrame.withUnsafeBytes {
            (
                ZSTD_getFrameContentSize($0.baseAddress, $0.count),
                ZSTD_findFrameCompressedSize($0.baseAddress, $0.count)
            )
        }
        // libzstd would decode trailing bytes as further frames, even in legacy formats.
        guard length == fullFrame.count else { return nil }
        // zstd reports a missing size or an invalid frame as a value above any limit.
        guard let size = Int(exactly: declaredSize), size <= limit else { return nil }
        let bytes = Self.withOutput(size, from: fullFrame, after: history) {
            output, input, history in
            ZSTD_DCtx_reset(decompressor, ZSTD_reset_session_only)
            ZSTD_DCtx_refPrefix(decompressor, history.baseAddress, history.count)
            return ZSTD_decompressDCtx(
                decompressor, output.baseAddress, output.count, input.baseAddress, input.count)
        }
        return bytes.count == size ? bytes : nil
    }

    /// Runs a libzstd call on a new output buffer. The result is empty if the call fails.
    private static func withOutput(
        _ capacity: Int, from input: [UInt8], after history: ArraySlice<UInt8>,
        _ call: (UnsafeMutableBufferPointer<UInt8>, UnsafeRawBufferPointer, UnsafeRawBufferPointer)
            -> Int
    ) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: capacity) { output, count in
            count = history.withUnsafeBytes { history in
                input.withUnsafeBytes { input in call(output, input, history) }
            }
            if ZSTD_isError(count) != 0 { count = 0 }
        }
    }
}
