// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// The messages that multiplexers exchange among themselves. Layout: the article `LinkProtocol`.
enum MultiplexMessage {
    /// The next part of the message being assembled in a slot.
    case fragment(slot: UInt8, isLast: Bool, Payload)
    /// The total of record, content and fragment bytes received on this link, and when they had
    /// arrived. The time has an arbitrary origin.
    case received(Int, time: Duration)
    /// Hashes of the blocks (pieces) that this end kept from interrupted messages. The peer can
    /// then send a block's number, in order of announcement, instead of its bytes.
    case retained([UInt64])

    enum Payload {
        case plain([UInt8])
        /// A zstd frame that may refer to the preceding bytes of the same message.
        case compressed([UInt8])
        /// The numbers of blocks that the receiver announced.
        case blocks([Int])
    }

    /// The maximum number of partly sent messages per direction. Each occupies one slot.
    static let slots: UInt8 = 8
    /// The maximum number of retained blocks that one end may announce on a link.
    static let blocksMax = 2048
    /// The receiver must send `received` once this many bytes are unacknowledged.
    static let acknowledgeAfter = 2048

    private enum Tag: UInt8 {
        case fragment = 69
        case received = 71
        case retained = 73
    }

    var encoded: [UInt8] {
        var writer = WireWriter()
        switch self {
        case .fragment(let slot, let isLast, let payload):
            writer.append([Tag.fragment.rawValue, slot, isLast ? 1 : 0])
            switch payload {
            case .plain(let bytes):
                writer.u8(0)
                writer.append(bytes)
            case .compressed(let frame):
                writer.u8(1)
                writer.append(frame)
            case .blocks(let numbers):
                writer.u8(2)
                writer.count(numbers.count)
                for number in numbers { writer.count(number) }
            }
        case .received(let total, let time):
            writer.u8(Tag.received.rawValue)
            writer.count(total)
            writer.count(Int(max(time.nanoseconds, 0) / 1_000_000))
        case .retained(let hashes):
            writer.u8(Tag.retained.rawValue)
            writer.count(hashes.count)
            for hash in hashes { writer.u64(hash) }
        }
        return writer.bytes
    }

    /// Returns nil for a message of any other type.
    static func decode(_ bytes: [UInt8]) throws(WireError) -> MultiplexMessage? {
        var reader = WireReader(bytes)
        guard !bytes.isEmpty, let tag = Tag(rawValue: try reader.u8()) else { return nil }
        let message: MultiplexMessage
        switch tag {
        case .fragment:
            let (slot, last) = (try reader.u8(), try reader.u8())
            guard slot < slots, last <= 1 else { throw .invalid("fragment header") }
            message = .fragment(slot: slot, isLast: last == 1, try payload(&reader))
        case .received:
            let total: Int = try reader.count("bytes received", limit: .max)
            let time: Int = try reader.count("arrival time", limit: 1 << 42)
            message = .received(total, time: .milliseconds(time))
        case .retained:
            let count: Int = try reader.count("blocks", limit: blocksMax)
            message = .retained(try (0..<count).map { _ throws(WireError) in try reader.u64() })
        }
        try reader.finish()
        return message
    }

    private static func payload(_ reader: inout WireReader) throws(WireError) -> Payload {
        switch try reader.u8() {
        case 0: return .plain(try reader.take(reader.left))
        case 1: return .compressed(try reader.take(reader.left))
        case 2:
            var numbers: [Int] = []
            for _ in 0..<(try reader.count("blocks", limit: blocksMax)) {
                numbers.append(try reader.count("block", limit: blocksMax))
            }
            return .blocks(numbers)
        default: throw .invalid("fragment encoding")
        }
    }
}
