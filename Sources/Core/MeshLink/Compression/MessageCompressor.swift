// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Compresses the messages of a link between two sites. See the article `LinkProtocol`.
///
/// Both ends keep a window of recent `commits` messages, which the next one uses as a dictionary.
package struct Packing {
    private let codec: Zstd
    private var sent = Window()
    private var received = Window()
    /// The scope of the records in `sent`.
    private var scope: Scope?

    package init(_ codec: Zstd) { self.codec = codec }

    /// Compresses records and content if that makes them shorter. Returns other messages unchanged.
    package mutating func pack(_ message: [UInt8]) -> [UInt8] {
        guard message.count >= PackingTuning.byteCountMin, let tag = message.first else {
            return message
        }
        switch tag {
        case PackingSpecification.commitsTag: return packCommits(message)
        case PackingSpecification.contentTag: return pack(message, .alone, after: []) ?? message
        default: return message
        }
    }

    /// Records of two scopes never share a window. Otherwise a writer of one scope could infer the
    /// contents of the other from message lengths (the CRIME attack).
    private mutating func packCommits(_ message: [UInt8]) -> [UInt8] {
        // A `commits` message starts with its type and its scope.
        var reader = WireReader(Array(message.dropFirst().prefix(Self.scopeByteCountMax)))
        guard let scope = try? reader.scope() else { return message }
        let begins = scope != self.scope || sent.bytes.isEmpty
        let reach = min(
            PackingSpecification.windowByteCount, message.count * PackingTuning.windowPerByte)
        guard
            let packed = pack(
                message, begins ? .begins : .continues,
                after: begins ? [] : sent.bytes.suffix(reach))
        else { return message }
        self.scope = scope
        sent.append(message, anew: begins)
        return packed
    }

    private func pack(
        _ message: [UInt8], _ reference: PackingSpecification.Reference,
        after history: ArraySlice<UInt8>
    ) -> [UInt8]? {
        guard let frame = codec.compress(message, after: history),
            frame.count + 2 < message.count,
            message.count <= PackingSpecification.contentByteCountMax(frame: frame.count)
        else { return nil }
        return [PackingSpecification.tag, reference.rawValue] + frame
    }

    /// An upper bound on an encoded scope, which is two length-prefixed names and a byte.
    private static let scopeByteCountMax = 256

    /// Decompresses a compressed message. Returns other messages unchanged.
    package mutating func unpack(_ message: [UInt8]) throws(LinkError) -> [UInt8] {
        guard message.first == PackingSpecification.tag else { return message }
        guard let byte = message.dropFirst().first,
            let reference = PackingSpecification.Reference(rawValue: byte)
        else { throw .badPacking }
        let history: ArraySlice<UInt8> =
            reference == .continues
            ? received.bytes.suffix(PackingSpecification.windowByteCount) : []
        let frame = message.dropFirst(2)
        let limit = PackingSpecification.contentByteCountMax(frame: frame.count)
        guard let plain = codec.decompress(frame, after: history, upTo: limit),
            let tag = plain.first, PackingSpecification.packable.contains(tag)
        else { throw .badPacking }
        if reference != .alone { received.append(plain, anew: reference == .begins) }
        return plain
    }

    /// The most recent uncompressed bytes of one direction.
    private struct Window {
        private(set) var bytes: [UInt8] = []

        /// Keeps at least the agreed window. The excess is trimmed only occasionally, because that
        /// moves the remaining bytes.
        mutating func append(_ message: [UInt8], anew: Bool) {
            let most = PackingSpecification.windowByteCount
            if anew { bytes = [] }
            if message.count >= most {
                bytes = Array(message.suffix(most))
                return
            }
            if bytes.count + message.count > most + most / 2 {
                bytes.removeFirst(bytes.count + message.count - most)
            }
            bytes += message
        }
    }
}
