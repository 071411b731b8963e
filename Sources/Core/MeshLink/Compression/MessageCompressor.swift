// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Compresses the messages of a link between two sites. See the article `LinkProtocol`.
///
/// Both ends keep a window of recent `commits` messages, which the next one uses as a dictionary.
package struct MessageCompressor {
    private let codec: Zstd
    private var sent = Window()
    private var received = Window()
    /// The scope of the records in `sent`.
    private var scope: Scope?

    package init(_ codec: Zstd) { self.codec = codec }

    /// Compresses records and content if that makes them shorter. Returns other messages unchanged.
    package mutating func compress(_ message: [UInt8]) -> [UInt8] {
        guard message.count >= CompressionTuning.byteCountMin, let tag = message.first else {
            return message
        }
        switch tag {
        case CompressionFormat.commitsTag: return compressCommits(message)
        case CompressionFormat.contentTag:
            return compress(message, .standalone, after: []) ?? message
        default: return message
        }
    }

    /// Records of two scopes never share a window. Otherwise a writer of one scope could infer the
    /// contents of the other from message lengths (the CRIME attack).
    private mutating func compressCommits(_ message: [UInt8]) -> [UInt8] {
        // A `commits` message starts with its type and its scope.
        var reader = WireReader(Array(message.dropFirst().prefix(Self.scopeByteCountMax)))
        guard let scope = try? reader.scope() else { return message }
        let resets = scope != self.scope || sent.bytes.isEmpty
        let historySize = min(
            CompressionFormat.windowByteCount, message.count * CompressionTuning.windowPerByte)
        guard
            let compressed = compress(
                message, resets ? .resets : .continues,
                after: resets ? [] : sent.bytes.suffix(historySize))
        else { return message }
        self.scope = scope
        sent.append(message, resetting: resets)
        return compressed
    }

    private func compress(
        _ message: [UInt8], _ mode: CompressionFormat.WindowMode,
        after history: ArraySlice<UInt8>
    ) -> [UInt8]? {
        guard let frame = codec.compress(message, after: history),
            frame.count + 2 < message.count,
            message.count <= CompressionFormat.decompressedSizeMax(frame: frame.count)
        else { return nil }
        return [CompressionFormat.tag, mode.rawValue] + frame
    }

    /// An upper bound on an encoded scope, which is two length-prefixed names and a byte.
    private static let scopeByteCountMax = 256

    /// Decompresses a compressed message. Returns other messages unchanged.
    package mutating func decompress(_ message: [UInt8]) throws(LinkError) -> [UInt8] {
        guard message.first == CompressionFormat.tag else { return message }
        guard let byte = message.dropFirst().first,
            let mode = CompressionFormat.WindowMode(rawValue: byte)
        else { throw .badPacking }
        let history: ArraySlice<UInt8> =
            mode == .continues
            ? received.bytes.suffix(CompressionFormat.windowByteCount) : []
        let frame = message.dropFirst(2)
        let limit = CompressionFormat.decompressedSizeMax(frame: frame.count)
        guard let plain = codec.decompress(frame, after: history, upTo: limit),
            let tag = plain.first, CompressionFormat.compressible.contains(tag)
        else { throw .badPacking }
        if mode != .standalone { received.append(plain, resetting: mode == .resets) }
        return plain
    }

    /// The most recent uncompressed bytes of one direction.
    private struct Window {
        private(set) var bytes: [UInt8] = []

        /// Keeps at least the agreed window. The excess is trimmed only occasionally, because that
        /// moves the remaining bytes.
        mutating func append(_ message: [UInt8], resetting: Bool) {
            let size = CompressionFormat.windowByteCount
            if resetting { bytes = [] }
            if message.count >= size {
                bytes = Array(message.suffix(size))
                return
            }
            if bytes.count + message.count > size + size / 2 {
                bytes.removeFirst(bytes.count + message.count - size)
            }
            bytes += message
        }
    }
}
