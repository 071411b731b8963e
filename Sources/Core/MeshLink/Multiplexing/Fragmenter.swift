// SPDX-License-Identifier: Apache-2.0

internal import MeshCrypto

/// Splits large messages into fragments, so that a link can interleave them. Each message in
/// progress occupies a numbered slot. If the peer has retained blocks of a message from an
/// interrupted connection, their numbers are sent instead of their bytes.
struct Fragmenter {
    private struct Transfer {
        let slot: UInt8
        var offset = 0
        /// The last fragment's compression ratio, which sizes the next.
        var ratio = 1
        /// The blocks ahead that the peer has; nil until the message has been searched.
        var matches: ArraySlice<(range: Range<Int>, number: Int)>?
    }

    private let codec: Zstd?
    private let salt: Salt
    private var transfers: [TrafficClass: Transfer] = [:]
    private var peerBlocks: [UInt64: [Int]] = [:]
    private var announced = 0
    /// How many more bytes may be searched for the peer's blocks, some of which may never match.
    private var searchBudget = 16 << 20

    init(codec: Zstd?, salt: Salt) {
        self.codec = codec
        self.salt = salt
    }

    var hasFreeSlot: Bool { transfers.count < MultiplexMessage.slots }

    func hasStarted(_ kind: TrafficClass) -> Bool { transfers[kind] != nil }

    mutating func peerRetains(_ hashes: [UInt64]) throws(LinkError) {
        guard announced + hashes.count <= MultiplexMessage.blocksMax else {
            throw .badLength(announced + hashes.count)
        }
        for hash in hashes {
            peerBlocks[hash, default: []].append(announced)
            announced += 1
        }
    }

    /// Encodes the next fragment, of about `quantum` bytes. A new message needs a free slot.
    mutating func next(
        of message: [UInt8], in kind: TrafficClass, quantum: Int
    ) -> (bytes: [UInt8], isLast: Bool) {
        var transfer = transfers[kind] ?? Transfer(slot: freeSlot)
        if transfer.matches == nil, !peerBlocks.isEmpty, searchBudget > 0 {
            transfer.matches = search(message, from: transfer.offset)[...]
        }
        var numbers: [Int] = []
        while let match = transfer.matches?.first, match.range.lowerBound == transfer.offset {
            numbers.append(match.number)
            transfer.offset = match.range.upperBound
            transfer.matches?.removeFirst()
        }
        let payload =
            numbers.isEmpty ? literal(of: message, &transfer, quantum: quantum) : .blocks(numbers)
        let isLast = transfer.offset == message.count
        transfers[kind] = isLast ? nil : transfer
        let fragment = MultiplexMessage.fragment(slot: transfer.slot, isLast: isLast, payload)
        return (fragment.encoded, isLast)
    }

    private var freeSlot: UInt8 {
        precondition(hasFreeSlot, "the caller checks for a free slot")
        var slot: UInt8 = 0
        while transfers.values.contains(where: { $0.slot == slot }) { slot += 1 }
        return slot
    }

    private mutating func search(
        _ message: [UInt8], from offset: Int
    ) -> [(range: Range<Int>, number: Int)] {
        searchBudget -= message.count
        var matches: [(range: Range<Int>, number: Int)] = []
        for range in RetainedBlock.ranges(in: message) where range.lowerBound >= offset {
            let hash = RetainedBlock.hash(Array(message[range]), salt)
            if let number = peerBlocks[hash]?.popLast() { matches.append((range, number)) }
            if peerBlocks[hash]?.isEmpty == true { peerBlocks[hash] = nil }
        }
        return matches
    }

    private func literal(
        of message: [UInt8], _ transfer: inout Transfer, quantum: Int
    ) -> MultiplexMessage.Payload {
        let start = transfer.offset
        let length = min(quantum * transfer.ratio, LinkSpecification.messageBytesMax / 2)
        transfer.offset = min(
            start + length, transfer.matches?.first?.range.lowerBound ?? message.count)
        let bytes = Array(message[start..<transfer.offset])
        let history = message[..<start].suffix(CompressionFormat.windowByteCount)
        guard let frame = codec?.compress(bytes, after: history),
            bytes.count <= CompressionFormat.decompressedSizeMax(frame: frame.count)
        else {
            transfer.ratio = 1
            return .plain(bytes)
        }
        transfer.ratio = min(max(bytes.count / max(frame.count, 1), 1), 4)
        return .compressed(frame)
    }
}
