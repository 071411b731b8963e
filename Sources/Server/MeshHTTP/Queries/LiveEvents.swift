// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import NIOCore

/// Encodes a live result as server-sent events. The event `answer` carries a full result. `enter`,
/// `change` and `leave` each edit one row, and `place` is the row's index.
enum LiveEvents {
    static func fullResult(_ result: LiveResult) -> ByteBuffer {
        var buffer = ByteBuffer(string: "event: answer\nid: \(result.tag)\ndata: ")
        buffer.writeBytes(oneLine(result.json))
        buffer.writeString("\n\n")
        return buffer
    }

    /// A line break would end the event's data. In JSON it can only be white space.
    private static func oneLine(_ json: [UInt8]) -> [UInt8] {
        json.map { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") ? UInt8(ascii: " ") : $0 }
    }

    /// The changes between two results, or a heartbeat if there are none.
    static func changes(from old: LiveResult, to new: LiveResult) -> ByteBuffer {
        guard old.tag != new.tag else { return ByteBuffer(string: ":\n\n") }
        guard let edits = old.edits(to: new) else { return fullResult(new) }
        var buffer = ByteBuffer()
        func append(_ name: String, _ row: LiveResult.Row, at index: Int?) {
            buffer.writeString("event: \(name)\ndata: {")
            if let index { buffer.writeString("\"place\":\(index),") }
            buffer.writeString("\"record\":")
            buffer.writeBytes(oneLine(row.json))
            buffer.writeString("}\n\n")
        }
        for edit in edits {
            switch edit {
            case .leave(let row): append("leave", row, at: nil)
            case .enter(let row, let index): append("enter", row, at: index)
            case .change(let row, let index): append("change", row, at: index)
            }
        }
        // The event `told` ends a group of edits, and carries the tag of the new result.
        buffer.writeString("event: told\nid: \(new.tag)\ndata: {}\n\n")
        return buffer
    }
}
