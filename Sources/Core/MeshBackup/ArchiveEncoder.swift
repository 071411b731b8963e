// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto

/// Writes a backup as a tar archive whose last entry is the checksum of everything before it.
///
/// `Documentation/Internals/BackupFormat.md` specifies the format.
package struct ArchiveEncoder {
    static let checksumPath = "holdfast-backup.b2"

    private let hash = RunningHash()
    private let time: Int
    private var output: [UInt8] = []
    private var padding = 0

    /// - Parameter time: the modification time of all entries, in seconds since 1970.
    package init(time: Int) { self.time = time }

    /// The number of bytes that `take` would return.
    package var pendingCount: Int { output.count }

    /// Starts an entry. Exactly as many bytes as a file's size must be appended before the next.
    package mutating func begin(_ entry: ArchiveEntry) {
        append(Self.zeros(padding))
        let header = TarHeader(entry, time: time)
        var records: [UInt8] = []
        for (keyword, name) in [("path", header.name), ("linkpath", header.link)]
        where name.count > TarHeader.nameByteCountMax {
            records += TarHeader.record(keyword, name)
        }
        if header.size > TarHeader.sizeMax {
            records += TarHeader.record("size", Array("\(header.size)".utf8))
        }
        if !records.isEmpty {
            append(TarHeader(type: .extended, name: Array("pax".utf8), size: records.count).encoded)
            append(records + Self.zeros(TarHeader.padding(after: records.count)))
        }
        append(header.encoded)
        padding = TarHeader.padding(after: entry.size)
    }

    /// Appends content of the current file.
    package mutating func append(_ bytes: [UInt8]) {
        hash.update(bytes[...])
        output += bytes
    }

    /// Appends the checksum and the end of the archive.
    package mutating func finish() {
        append(Self.zeros(padding))
        output += Self.trailer(hash.finish(), time: time)
    }

    /// Removes and returns the output so far.
    package mutating func take() -> [UInt8] {
        defer { output = [] }
        return output
    }

    /// The last four blocks: an entry in the format of `b2sum`, and the end-of-archive marker.
    static func trailer(_ checksum: Digest, time: Int) -> [UInt8] {
        let line = Array("\(Hex.encode(checksum.array))  -\n".utf8)
        let header = TarHeader(ArchiveEntry(checksumPath, .file(size: line.count)), time: time)
        return header.encoded + line + zeros(3 * TarHeader.blockSize - line.count)
    }

    private static func zeros(_ count: Int) -> [UInt8] { Array(repeating: 0, count: count) }
}
