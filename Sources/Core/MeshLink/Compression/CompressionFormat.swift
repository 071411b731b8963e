// SPDX-License-Identifier: Apache-2.0

/// Constants of compression that both ends of a link must agree on. See `LinkProtocol`.
package enum CompressionFormat {
    /// The message type of a compressed message.
    package static let tag: UInt8 = 57
    /// The preamble flag with which an end offers compression.
    static let offerFlag: UInt16 = 1
    /// How many bytes of earlier messages both ends keep as a dictionary, for each direction.
    static let windowByteCount = 32 << 10
    /// The maximum decompressed size of a frame. Without this bound, 64 KiB from a peer could
    /// expand to a gigabyte of messages before any other limit applies.
    static func decompressedSizeMax(frame byteCount: Int) -> Int {
        min(LinkSpecification.messageBytesMax, 64 * byteCount + 8192)
    }
    static let compressible: Set<UInt8> = [commitsTag, contentTag]
    static let commitsTag = LinkMessage.Tag.commits.rawValue
    /// The message type of a content response; see `ContentProtocol`.
    static let contentTag: UInt8 = 38

    /// How a compressed message uses the window of earlier messages.
    enum WindowMode: UInt8 {
        /// It neither uses the window nor is added to it.
        case standalone = 0
        /// It clears the window, and is then added to it.
        case resets = 1
        /// It may refer to the window, and is then added to it.
        case continues = 2
    }
}

/// Compression settings that a node can change without affecting compatibility.
package enum CompressionTuning {
    /// zstd's level 5 takes five times as long, and makes JSON 5 % shorter but hexadecimal longer.
    static let level: Int32 = 1
    /// The minimum match length, in bytes. Shorter matches break up strings of digits, which
    /// compress better by entropy coding alone.
    static let matchMin: Int32 = 7
    /// Shorter messages are not compressed.
    static let byteCountMin = 128
    /// How many bytes of the window are searched per byte of a message. The search time grows with
    /// the window, and a short message gains little.
    static let windowPerByte = 16
}
