// SPDX-License-Identifier: Apache-2.0

/// Joins a link's interleaved fragments into messages, with one buffer (slot) for each message.
///
/// It also resumes interrupted transfers. When a link closes, the partial messages are kept as
/// blocks. The next link announces those, and the peer sends their numbers instead of their bytes.
struct Reassembler {
    /// A block is dropped once this many successive links have announced it without using it.
    private static let ageMax = 32

    private let codec: Zstd?
    private var slots = [[UInt8]](repeating: [], count: Int(MultiplexMessage.slots))
    /// Announced blocks by number. Each can be used once, so references cannot amplify traffic.
    private var blocks: [RetainedBlock?] = []

    init(codec: Zstd?) { self.codec = codec }

    /// Takes blocks from an earlier link, up to the limit. Announce the returned ones in order.
    mutating func adopt(_ retained: [RetainedBlock]) -> [RetainedBlock] {
        let accepted = Array(retained.prefix(MultiplexMessage.blocksMax - blocks.count))
        for block in accepted {
            blocks.append(RetainedBlock(bytes: block.bytes, age: block.age + 1))
        }
        return accepted
    }

    /// The blocks for the next link: those of partial messages, and adopted ones not yet used.
    var blocksToRetain: [RetainedBlock] {
        let fresh = slots.flatMap { partial in
            RetainedBlock.ranges(in: partial).map { RetainedBlock(bytes: Array(partial[$0])) }
        }
        return fresh + blocks.compactMap(\.self).filter { $0.age < Self.ageMax }
    }

    mutating func add(_ payload: MultiplexMessage.Payload, to slot: Int) throws(LinkError) {
        switch payload {
        case .plain(let bytes): try append(bytes, to: slot)
        case .compressed(let frame):
            let bytes = codec?.decompress(
                frame[...], after: slots[slot].suffix(CompressionFormat.windowByteCount),
                upTo: CompressionFormat.decompressedSizeMax(frame: frame.count))
            guard let bytes else { throw .badPacking }
            try append(bytes, to: slot)
        case .blocks(let numbers):
            for number in numbers {
                guard number < blocks.count, let block = blocks[number] else {
                    throw .unexpected("a reference to an unknown block")
                }
                blocks[number] = nil
                try append(block.bytes, to: slot)
            }
        }
    }

    mutating func finish(_ slot: Int) throws(LinkError) -> [UInt8] {
        let message = slots[slot]
        slots[slot] = []
        guard TrafficClass(of: message).isBulk else {
            throw .unexpected("a fragmented control message")
        }
        return message
    }

    private mutating func append(_ bytes: [UInt8], to slot: Int) throws(LinkError) {
        let total = slots[slot].count + bytes.count
        guard total <= LinkSpecification.messageBytesMax else { throw .badLength(total) }
        slots[slot] += bytes
    }
}
