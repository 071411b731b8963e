// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshCrypto

/// The latest log lines, in a fixed number of slots. Slot 0 holds the state of the process instead.
///
/// A slot is `checksum (8 bytes) │ u64 sequence number │ u16 length │ entry`, padded with zeros to
/// one sector. Slots are independent, so a torn write costs one line and copies merge slot by slot.
struct LogRing: Sendable {
    struct Slot: Sendable {
        private static let checksumBytes: Int = 8
        private static let headerBytes: Int = checksumBytes + 10

        let sequence: UInt64
        private let payload: [UInt8]

        init(_ entry: LogEntry, sequence: UInt64) {
            self.sequence = sequence
            payload = entry.encoded(limit: slotBytes - Self.headerBytes)
        }

        /// Returns nil for a slot that is unused or corrupt.
        init?(decoding bytes: ArraySlice<UInt8>) {
            var reader = WireReader(Array(bytes.dropFirst(Self.checksumBytes)))
            guard let sequence = try? reader.u64(), (1..<UInt64.max / 2).contains(sequence),
                bytes.starts(with: Self.checksum(Array(bytes.dropFirst(Self.checksumBytes)))),
                let payload = try? reader.take(Int(reader.u16()))
            else { return nil }
            self.sequence = sequence
            self.payload = payload
        }

        var entry: LogEntry? { LogEntry(decoding: payload[...]) }

        var encoded: [UInt8] {
            var writer = WireWriter()
            writer.u64(sequence)
            writer.u16(UInt16(clamping: payload.count))
            let padding: Int = slotBytes - Self.headerBytes - payload.count
            let body: [UInt8] = writer.bytes + payload + [UInt8](repeating: 0, count: padding)
            return Self.checksum(body) + body
        }

        private static func checksum(_ body: [UInt8]) -> [UInt8] {
            Array(Blake2b.hash(body).bytes.array.prefix(checksumBytes))
        }
    }

    /// Slots by their position in the file.
    typealias Slots = [Int: Slot]

    static let slotBytes: Int = 512
    static let linesMax: Int = 2047
    static let fileBytes: Int = (linesMax + 1) * slotBytes
    static let stateIndex: Int = 0

    private var slots: Slots
    private var last: UInt64

    init(merging copies: [Slots] = []) {
        slots = copies.reduce([:]) { all, copy in
            all.merging(copy) { $0.sequence >= $1.sequence ? $0 : $1 }
        }
        last = slots.filter { $0.key != Self.stateIndex }.map(\.value.sequence).max() ?? 0
    }

    static func slots(inFile bytes: [UInt8]) -> Slots {
        (0..<bytes.count / slotBytes).reduce(into: [:]) { slots, index in
            slots[index] = Slot(decoding: bytes[(index * slotBytes)...].prefix(slotBytes))
        }
    }

    var state: LogEntry? { slots[Self.stateIndex]?.entry }

    func slots(missingFrom copy: Slots) -> Slots {
        slots.filter { copy[$0.key]?.sequence != $0.value.sequence }
    }

    /// - Returns: what has to be written.
    mutating func append(_ entry: LogEntry) -> Slots {
        last += 1
        return set(Slot(entry, sequence: last), at: 1 + Int(clamping: last) % Self.linesMax)
    }

    /// - Returns: what has to be written.
    mutating func set(state: LogEntry) -> Slots {
        let previous: UInt64 = slots[Self.stateIndex]?.sequence ?? 0
        return set(Slot(state, sequence: previous + 1), at: Self.stateIndex)
    }

    private mutating func set(_ slot: Slot, at index: Int) -> Slots {
        slots[index] = slot
        return [index: slot]
    }

    /// The latest matching lines that fit, oldest first, and where to continue if there are more.
    func page(_ query: LogQuery, nowMs: UInt64, bytesMax: Int, isJSON: Bool) -> (
        lines: [String], earlier: UInt64?
    ) {
        let level: Logger.Level = query.level.flatMap { Logger.Level(rawValue: $0) } ?? .trace
        let candidates: [Slot] = slots.filter { $0.key != Self.stateIndex }.values
            .filter { $0.sequence < query.before ?? .max }
        var lines: [String] = []
        var bytesLeft: Int = bytesMax
        for slot in candidates.sorted(by: { $0.sequence > $1.sequence }) {
            // The clock may have stepped, so one old line does not end the search.
            guard let entry = slot.entry, entry.level >= level,
                (nowMs - min(nowMs, entry.timeMs)) / 1000 <= query.since ?? .max
            else { continue }
            let line: String = entry.line(isJSON: isJSON)
            bytesLeft -= line.utf8.count
            if bytesLeft < 0 { return (lines.reversed(), slot.sequence + 1) }
            lines.append(line)
        }
        return (lines.reversed(), nil)
    }
}
