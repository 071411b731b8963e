// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// One frame of a stream inside a link: a call between central servers, or a tunnel.
/// See `LinkProtocol`.
package struct RelayFrame: Hashable, Sendable {
    package static let dataBytesMax = 32 << 10
    /// How many `data` frames may be sent before a `credit` frame returns.
    package static let window = 4

    package enum Body: Hashable, Sendable {
        /// Starts a call to the handler of `topic` at a server of `site`.
        case open(site: String, topic: String)
        case data([UInt8], isLast: Bool)
        /// One `data` frame was consumed.
        case credit
        /// Ends the call; the text is empty unless it failed.
        case close(failure: String)
    }

    /// Chosen by the caller, and unique among its open calls on this link.
    package let call: UInt64
    /// Whether the called server sent the frame.
    package let isReply: Bool
    package let body: Body

    package init(call: UInt64, isReply: Bool, _ body: Body) {
        (self.call, self.isReply, self.body) = (call, isReply, body)
    }

    func encode(to writer: inout WireWriter) {
        writer.u64(call)
        writer.u8(isReply ? 1 : 0)
        switch body {
        case .open(let site, let topic):
            writer.u8(0)
            writer.short(site.utf8)
            writer.short(topic.utf8)
        case .data(let bytes, let isLast):
            writer.u8(isLast ? 2 : 1)
            writer.append(bytes)
        case .credit: writer.u8(3)
        case .close(let failure):
            writer.u8(4)
            writer.append(failure.utf8)
        }
    }

    init(from reader: inout WireReader) throws(WireError) {
        call = try reader.u64()
        let (direction, kind) = (try reader.u8(), try reader.u8())
        guard direction <= 1 else { throw .invalid("direction") }
        isReply = direction == 1
        guard reader.left <= Self.dataBytesMax else {
            throw .tooLong("relay frame", reader.left, limit: Self.dataBytesMax)
        }
        switch kind {
        case 0 where !isReply:
            body = .open(site: try reader.name("site"), topic: try reader.name("topic"))
        case 1, 2: body = .data(try reader.take(reader.left), isLast: kind == 2)
        case 3: body = .credit
        case 4:
            guard let text = String(validating: try reader.take(reader.left), as: UTF8.self) else {
                throw .invalid("failure")
            }
            body = .close(failure: text)
        default: throw .invalid("relay frame")
        }
    }
}
