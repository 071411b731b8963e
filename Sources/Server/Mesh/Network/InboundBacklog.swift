// SPDX-License-Identifier: Apache-2.0

internal import MeshEngine

/// Limits the memory of received messages that await processing, per link and in total.
struct InboundBacklog {
    static let linkMessagesMax = 4096
    static let linkBytesMax = 16 << 20
    /// Above this total, which honest peers never reach, a link is limited to `crowdedBytesMax`.
    static let crowdedThreshold = 192 << 20
    static let crowdedBytesMax = 1 << 20

    private var links: [LinkID: (messages: Int, bytes: Int)] = [:]
    private var bytes = 0

    /// - Returns: false if the message exceeds a limit. The caller must then close the link.
    mutating func add(_ byteCount: Int, of id: LinkID) -> Bool {
        let link = links[id] ?? (0, 0)
        let isCrowded = bytes + byteCount > Self.crowdedThreshold
        guard link.messages < Self.linkMessagesMax,
            link.bytes + byteCount <= (isCrowded ? Self.crowdedBytesMax : Self.linkBytesMax)
        else { return false }
        links[id] = (link.messages + 1, link.bytes + byteCount)
        bytes += byteCount
        return true
    }

    mutating func remove(_ byteCount: Int, of id: LinkID) {
        guard let link = links[id] else { return }
        bytes -= byteCount
        links[id] =
            link.messages > 1 ? (link.messages - 1, link.bytes - byteCount) : nil
    }
}
