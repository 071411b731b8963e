// SPDX-License-Identifier: Apache-2.0

internal import MeshCrypto

/// Reads the archive of a backup in pieces of any size.
///
/// Events are provisional: the input is known to be intact only once `finish` has returned.
package struct ArchiveDecoder {
    package enum Event: Hashable {
        case entry(ArchiveEntry)
        /// Content of the latest file.
        case content(ArraySlice<UInt8>)
    }

    /// The part of the tar archive that comes next. `records` are pax extended header records.
    private enum State {
        case header(records: [UInt8])
        case records(count: Int)
        case content(remaining: Int, padding: Int)
        case padding(count: Int)
        case trailer(expected: [UInt8])
        case end
    }

    private static let recordsByteCountMax = 1 << 16

    private let hash = RunningHash()
    private var rules = PathRules()
    private var state = State.header(records: [])
    /// The part of the current header, records, padding or trailer that has arrived.
    private var buffer: [UInt8] = []
    /// The time of the first entry, which every entry repeats; nil before it.
    private var time: Int?

    package init() {}

    package mutating func decode(_ bytes: [UInt8]) throws(BackupError) -> [Event] {
        var (input, events) = (bytes[...], [Event]())
        while !input.isEmpty {
            switch state {
            case .header(let records):
                guard let block = collect(TarHeader.blockSize, from: &input) else { break }
                if let entry = try begin(block, records: records) { events.append(.entry(entry)) }
            case .records(let count):
                let padded = count + TarHeader.padding(after: count)
                guard let blocks = collect(padded, from: &input) else { break }
                hash.update(blocks[...])
                state = .header(records: Array(blocks.prefix(count)))
            case .content(let remaining, let padding):
                let piece = input.prefix(remaining)
                input = input.dropFirst(piece.count)
                hash.update(piece)
                if !piece.isEmpty { events.append(.content(piece)) }
                state =
                    piece.count == remaining
                    ? .padding(count: padding)
                    : .content(remaining: remaining - piece.count, padding: padding)
            case .padding(let count):
                guard let padding = collect(count, from: &input) else { break }
                hash.update(padding[...])
                state = .header(records: [])
            case .trailer(let expected):
                guard let trailer = collect(expected.count, from: &input) else { break }
                guard trailer == expected else { throw .corrupt("its checksum does not match") }
                state = .end
            case .end:
                // Tape drives and `dd` fill the last block with zeros.
                guard input.allSatisfy({ $0 == 0 }) else {
                    throw .corrupt("other data follows its end")
                }
                input = []
            }
        }
        return events
    }

    /// Call at the end of the input.
    package func finish() throws(BackupError) {
        if case .end = state { return }
        let name = BackupManifest.path.utf8
        throw time != nil || zip(buffer, name).allSatisfy(==) ? .truncated : .notABackup
    }

    private mutating func collect(_ count: Int, from input: inout ArraySlice<UInt8>) -> [UInt8]? {
        let piece = input.prefix(count - buffer.count)
        input = input.dropFirst(piece.count)
        buffer += piece
        guard buffer.count == count else { return nil }
        defer { buffer = [] }
        return buffer
    }

    private mutating func begin(_ block: [UInt8], records: [UInt8]) throws(BackupError)
        -> ArchiveEntry?
    {
        if time == nil, !block.starts(with: BackupManifest.path.utf8 + [0]) { throw .notABackup }
        guard var header = TarHeader(decoding: block), header.apply(records: records) else {
            throw .corrupt("the header of an entry is malformed")
        }
        let time = self.time ?? header.time
        self.time = time
        if header.name.elementsEqual(ArchiveEncoder.checksumPath.utf8) {
            state = .trailer(expected: ArchiveEncoder.trailer(hash.finish(), time: time))
            buffer = block
            return nil
        }
        hash.update(block[...])
        if header.type == .extended, header.size <= Self.recordsByteCountMax {
            state = .records(count: header.size)
            return nil
        }
        guard let entry = header.entry else { throw .corrupt("an entry is malformed") }
        try rules.admit(entry)
        state = .content(remaining: entry.size, padding: TarHeader.padding(after: entry.size))
        return entry
    }
}
