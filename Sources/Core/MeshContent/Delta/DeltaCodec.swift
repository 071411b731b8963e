// SPDX-License-Identifier: Apache-2.0

internal import CZstd

/// Makes and applies patches. A patch is one zstd frame (RFC 8878) that may refer to a base as if
/// that preceded the content, like the output of `zstd --patch-from`.
package enum DeltaCodec {
    private static let magic: [UInt8] = [0x28, 0xb5, 0x2f, 0xfd]
    private static let level: Int32 = 9
    /// The window spans the largest base and target of a `Delta` together.
    private static let windowLog: Int32 = 24

    /// Returns nil if the patch does not fit into `limit` bytes, or if memory is short.
    package static func patch(from base: [UInt8], to target: [UInt8], limit: Int) -> [UInt8]? {
        // The fastest level finds out in a tenth of the time that a new film gains nothing.
        guard compress(target, after: base, level: 1, limit: max(limit, target.count)) != nil else {
            return nil
        }
        return compress(target, after: base, level: level, limit: limit)
    }

    private static func compress(_ target: [UInt8], after base: [UInt8], level: Int32, limit: Int)
        -> [UInt8]?
    {
        guard let context = ZSTD_createCCtx() else { return nil }
        defer { ZSTD_freeCCtx(context) }
        ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, level)
        ZSTD_CCtx_setParameter(context, ZSTD_c_windowLog, windowLog)
        // The level's own match tables remember only the end of a large base.
        ZSTD_CCtx_setParameter(context, ZSTD_c_enableLongDistanceMatching, 1)
        var buffer: [UInt8] = Array(repeating: 0, count: limit)
        let count: Int = base.withUnsafeBytes { base in
            ZSTD_CCtx_refPrefix(context, base.baseAddress, base.count)
            return ZSTD_compress2(context, &buffer, limit, target, target.count)
        }
        return ZSTD_isError(count) == 0 ? Array(buffer.prefix(count)) : nil
    }

    /// Returns nil unless the patch yields exactly `byteCount` bytes. The sizes that the frame
    /// declares cause no allocation, because libzstd decodes straight into the result.
    package static func apply(_ patch: [UInt8], to base: [UInt8], byteCount: Int) -> [UInt8]? {
        // libzstd would also decode further frames, and legacy formats.
        guard patch.starts(with: magic),
            ZSTD_findFrameCompressedSize(patch, patch.count) == patch.count,
            let context = ZSTD_createDCtx()
        else { return nil }
        defer { ZSTD_freeDCtx(context) }
        var target: [UInt8] = Array(repeating: 0, count: byteCount)
        let count: Int = base.withUnsafeBytes { base in
            ZSTD_DCtx_refPrefix(context, base.baseAddress, base.count)
            return ZSTD_decompressDCtx(context, &target, byteCount, patch, patch.count)
        }
        return count == byteCount ? target : nil
    }
}
