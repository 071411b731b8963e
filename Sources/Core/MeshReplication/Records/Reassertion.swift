// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Marks a record that repeats its author's earlier write in order to supersede a stale retry.
///
/// For example, a client writes A and then B. A late retry of A reaches a second server and
/// overwrites B there. B's server then writes B again with this mark, and so supersedes A. The
/// merge rule ignores the mark. The article `RecordFormat` has the layout.
package struct Reassertion: Hashable, Sendable {
    package static let tag: UInt8 = 131
    package static let staleWritesMax = 16
    /// The longest chain of reassertions that supersede each other.
    package static let depthMax: UInt8 = 16

    /// A write, identified independently of its reassertions.
    package struct Write: Hashable, Sendable {
        /// The author and sequence number of the record that was first written.
        package let dot: Dot
        /// The timestamp of the earliest known attempt.
        package let firstStamp: HybridTime

        package init(dot: Dot, firstStamp: HybridTime) {
            self.dot = dot
            self.firstStamp = firstStamp
        }
    }

    /// The write that the record repeats.
    package let original: Write
    /// One more than the greatest depth among the stale records. Ordinary records have depth 0.
    package let depth: UInt8
    package let staleWrites: [Write]

    /// The caller must keep to `staleWritesMax`.
    package init(of original: Write, depth: UInt8, superseding staleWrites: [Write]) {
        self.original = original
        self.depth = depth
        self.staleWrites = staleWrites
    }

    /// Reads a record's mark; nil if it has none or a malformed one.
    package init?(_ extensions: Extensions) {
        guard let bytes = extensions[Self.tag] else { return nil }
        do throws(WireError) {
            var reader = WireReader(bytes)
            original = try Self.write(&reader)
            depth = try reader.u8()
            let count: Int = try reader.count("overruled writes", limit: Self.staleWritesMax)
            staleWrites = try (0..<count).map { _ throws(WireError) in try Self.write(&reader) }
            try reader.finish()
        } catch { return nil }
    }

    package var field: Extensions.Field {
        var writer = WireWriter()
        func append(_ write: Write) {
            writer.author(write.dot.author)
            writer.u64(write.dot.sequence)
            writer.u64(write.firstStamp.value)
        }
        append(original)
        writer.u8(depth)
        writer.count(staleWrites.count)
        staleWrites.forEach(append)
        return Extensions.Field(tag: Self.tag, bytes: writer.bytes)
    }

    private static func write(_ reader: inout WireReader) throws(WireError) -> Write {
        let dot = Dot(author: try reader.author(), sequence: try reader.sequence())
        return Write(dot: dot, firstStamp: HybridTime(try reader.u64()))
    }
}
