// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules

/// Encodes the receipts (the results of each write) of a request with an idempotency key.
///
/// Most writes leave one live version, at consecutive sequence numbers. Their receipts are
/// run-length encoded; otherwise an import of a million rows would store 100 MB of them.
///
/// Each item starts with a `Flag` byte and a count. A run continues with its first dot (version
/// ID). A single receipt continues with the key's live dots, and then the flagged optional fields.
enum StoredReceipts {
    private enum Flag {
        static let isNew: UInt8 = 1
        static let hasDot: UInt8 = 2
        static let isRun: UInt8 = 4
        static let hasCounterValue: UInt8 = 8
        static let hasETag: UInt8 = 16
        /// Introduces an optional prefix for recognising retries: the request's fingerprint, the
        /// time of its first attempt, and the log positions of its attempts ("marks" in errors).
        static let isAttempts: UInt8 = 32
        static let hasSerialNumber: UInt8 = 64
        static let optionalFields: UInt8 = hasCounterValue | hasETag | hasSerialNumber
    }

    /// Receipts with consecutive sequence numbers, each of which is its key's only live version.
    private struct Run {
        let first: Dot
        let isNew: Bool
        var count: Int

        init?(_ receipt: Receipt) {
            guard let dot = receipt.dot, receipt.live == [dot], receipt.value == nil,
                receipt.number == nil
            else { return nil }
            first = dot
            isNew = receipt.isNew
            count = 1
        }

        mutating func appendIfConsecutive(_ receipt: Receipt) -> Bool {
            guard let next = Run(receipt), next.isNew == isNew,
                next.first.author == first.author,
                next.first.sequence == first.sequence &+ UInt64(count)
            else { return false }
            count += 1
            return true
        }
    }

    static func encode(_ receipts: [Receipt], attempts: RequestAttempts? = nil) -> [UInt8] {
        var writer = WireWriter()
        if let attempts {
            writer.u8(Flag.isAttempts)
            writer.u64(attempts.fingerprint.bits)
            writer.u64(attempts.firstStamp.value)
            writer.count(attempts.startDots.count)
            for startDot in attempts.startDots { write(startDot, to: &writer) }
        }
        var rest = receipts[...]
        while let receipt = rest.popFirst() {
            if var run = Run(receipt) {
                while let next = rest.first, run.appendIfConsecutive(next) { rest.removeFirst() }
                writer.u8(Flag.isRun | (run.isNew ? Flag.isNew : 0))
                writer.count(run.count)
                write(run.first, to: &writer)
            } else {
                let dotFlag = receipt.dot == nil ? 0 : Flag.hasDot
                let valueFlag = receipt.value == nil ? 0 : Flag.hasCounterValue
                let isETagDerivable = receipt.listsAllVersions
                let etagFlag = isETagDerivable ? 0 : Flag.hasETag
                let numberFlag: UInt8 = receipt.number == nil ? 0 : Flag.hasSerialNumber
                writer.u8(
                    (receipt.isNew ? Flag.isNew : 0) | dotFlag | valueFlag | etagFlag | numberFlag)
                writer.count(receipt.live.count)
                for dot in receipt.live + [receipt.dot].compactMap(\.self) {
                    write(dot, to: &writer)
                }
                if let value = receipt.value { writer.signed(value) }
                if !isETagDerivable { writer.short(receipt.etag.utf8) }
                receipt.number?.encode(to: &writer)
            }
        }
        return writer.bytes
    }

    static func decode(
        _ bytes: [UInt8]
    ) throws(WireError) -> (receipts: [Receipt], attempts: RequestAttempts?) {
        var reader = WireReader(bytes)
        let attempts = bytes.first == Flag.isAttempts ? try Self.attempts(&reader) : nil
        var receipts: [Receipt] = []
        while reader.left > 0 {
            let flags = try reader.u8()
            let isNew = flags & Flag.isNew != 0
            let count = try reader.count("receipt", limit: 1 << 20)
            switch flags & ~(Flag.isNew | Flag.optionalFields) {
            case Flag.isRun where flags & Flag.optionalFields == 0:
                let first = try dot(&reader)
                guard count <= CommitHeader.recordsMax,
                    first.sequence <= Dot.sequenceMax - UInt64(count)
                else { throw .invalid("receipt") }
                // Bounded: the guard above keeps the sum at or below `Dot.sequenceMax`.
                for sequence in first.sequence..<first.sequence + UInt64(count) {
                    let dot = Dot(author: first.author, sequence: sequence)
                    receipts.append(Receipt(dot: dot, live: [dot], isNew: isNew))
                }
            case 0, Flag.hasDot:
                var live: [Dot] = []
                for _ in 0..<count { live.append(try dot(&reader)) }
                let newDot = flags & Flag.hasDot == 0 ? nil : try dot(&reader)
                let value = flags & Flag.hasCounterValue == 0 ? nil : try reader.signed()
                let tag = flags & Flag.hasETag == 0 ? nil : try reader.short()
                let number =
                    flags & Flag.hasSerialNumber == 0 ? nil : try SerialNumber(from: &reader)
                receipts.append(
                    Receipt(
                        dot: newDot, live: live, isNew: isNew, value: value,
                        tag: tag.map { String(decoding: $0, as: UTF8.self) }, number: number))
            default: throw .invalid("receipt")
            }
        }
        return (receipts, attempts)
    }

    private static func attempts(_ reader: inout WireReader) throws(WireError) -> RequestAttempts {
        _ = try reader.u8()
        let fingerprint = RequestFingerprint(bits: try reader.u64())
        let firstStamp = HybridTime(try reader.u64())
        var startDots: [Dot] = []
        for _ in 0..<(try reader.count("marks", limit: RequestAttempts.startDotsMax)) {
            startDots.append(try dot(&reader))
        }
        return RequestAttempts(
            fingerprint: fingerprint, firstStamp: firstStamp, startDots: startDots)
    }

    private static func write(_ dot: Dot, to writer: inout WireWriter) {
        writer.author(dot.author)
        writer.u64(dot.sequence)
    }

    private static func dot(_ reader: inout WireReader) throws(WireError) -> Dot {
        Dot(author: try reader.author(), sequence: try reader.sequence())
    }
}
