// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// A piece of an interrupted message, which the sender can refer to on a later link.
///
/// Boundaries depend on content, so a block is found again when the message is rebuilt with another
/// request number, more commits or fewer live records.
package struct RetainedBlock: Sendable {
    let bytes: [UInt8]
    /// The number of links that have announced it to the sender without it being used.
    var age = 0

    private static let gear: [UInt64] = (0...UInt8.max).map { number(Blake2b.hash([$0]).array) }

    private static func number(_ bytes: [UInt8]) -> UInt64 {
        bytes.prefix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }

    static func hash(_ bytes: [UInt8], _ salt: Salt) -> UInt64 { number(salt.tag(bytes)) }

    /// The complete blocks of a message or of its prefix: 1 to 8 KiB each, 3 KiB on average.
    static func ranges(in bytes: [UInt8]) -> [Range<Int>] {
        let gear = gear
        var ranges: [Range<Int>] = []
        var (start, end) = (0, 0)
        var state: UInt64 = 0
        while end < bytes.count {
            state = state &* 2 &+ gear[Int(bytes[end])]
            end += 1
            // A block ends where the top 11 bits of the rolling gear hash are zero (1 in 2,048).
            if end - start == 8192 || (end - start >= 1024 && state < 0x20_0000_0000_0000) {
                ranges.append(start..<end)
                start = end
            }
        }
        return ranges
    }
}

/// The blocks kept until each peer reconnects. The peer that disconnected first is evicted first.
package struct RetainedBlocks: Sendable {
    private var peers: [NodeID: (serial: Int, blocks: [RetainedBlock])] = [:]
    private var serial = 0
    private var blockCount = 0
    private let limit: Int

    /// - Parameter limit: blocks for all peers together.
    package init(limit: Int = 16_384) { self.limit = limit }

    /// Stores the blocks of the messages that were incomplete when the peer's link closed.
    package mutating func keep(_ blocks: [RetainedBlock], of peer: NodeID) {
        guard !blocks.isEmpty else { return }
        let kept = Array((blocks + take(of: peer)).prefix(MultiplexMessage.blocksMax))
        serial += 1
        peers[peer] = (serial, kept)
        blockCount += kept.count
        while blockCount > limit, let oldest = peers.min(by: { $0.value.serial < $1.value.serial })
        {
            _ = take(of: oldest.key)
        }
    }

    package mutating func take(of peer: NodeID) -> [RetainedBlock] {
        let blocks = peers.removeValue(forKey: peer)?.blocks ?? []
        blockCount -= blocks.count
        return blocks
    }
}
