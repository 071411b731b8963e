// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// Delta encoding of the health reports that cross a link in one direction.
///
/// Successive reports of a server differ in little more than their signatures. Both ends therefore
/// keep each server's last report message in a numbered slot, and only the changed bytes are sent.
struct ReportDeltas {
    private static let tag: UInt8 = 113
    private static let slotsMax: Int = 32
    private static let messageBytesMax: Int = 4096
    /// The author's node ID follows the message type, the age and the report's format.
    private static let author: Range<Int> = 6..<38

    private var slots: [[UInt8]] = []

    /// Returns a delta if that is shorter, and otherwise the message, which may be of any type.
    mutating func encode(_ message: [UInt8]) -> [UInt8] {
        guard let (slot, previous) = remember(message), previous.count == message.count else {
            return message
        }
        var writer = WireWriter()
        writer.append([Self.tag, UInt8(slot)])
        var offset: Int = 0
        while let start = (offset..<message.count).first(where: { message[$0] != previous[$0] }) {
            let end: Int =
                (start..<message.count).first { message[$0] == previous[$0] } ?? message.count
            writer.count(start - offset)
            writer.count(end - start)
            writer.append(message[start..<end])
            offset = end
        }
        return writer.bytes.count < message.count ? writer.bytes : message
    }

    /// Returns the message from which the peer's `encode` made these bytes.
    mutating func decode(_ bytes: [UInt8]) throws(WireError) -> [UInt8] {
        guard bytes.first == Self.tag else {
            _ = remember(bytes)
            return bytes
        }
        var reader = WireReader(bytes)
        _ = try reader.u8()
        let slot = Int(try reader.u8())
        guard slot < slots.count else { throw .invalid("report slot") }
        var message: [UInt8] = slots[slot]
        var offset: Int = 0
        while reader.left > 0 {
            offset += try reader.count("unchanged bytes", limit: message.count - offset)
            let length: Int = try reader.count("changed bytes", limit: message.count - offset)
            message.replaceSubrange(offset..<offset + length, with: try reader.take(length))
            offset += length
        }
        guard Self.isReport(message) else { throw .invalid("report delta") }
        slots[slot] = message
        return message
    }

    /// Stores a report in its author's slot, and returns what that held before, if anything.
    private mutating func remember(_ message: [UInt8]) -> (slot: Int, previous: [UInt8])? {
        guard Self.isReport(message),
            (Self.author.upperBound...Self.messageBytesMax).contains(message.count)
        else { return nil }
        guard let slot = slots.firstIndex(where: { $0[Self.author] == message[Self.author] }) else {
            if slots.count < Self.slotsMax { slots.append(message) }
            return nil
        }
        return (slot, exchange(&slots[slot], with: message))
    }

    private static func isReport(_ message: [UInt8]) -> Bool {
        message.first == LinkMessage.Tag.report.rawValue
            || message.first == LinkMessage.Tag.meteredReport.rawValue
    }
}
