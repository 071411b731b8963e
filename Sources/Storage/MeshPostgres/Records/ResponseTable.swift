// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// Stores the responses to requests with an idempotency key (`name`), to replay them to retries.
///
/// In the table `answer`, this server's own responses are numbered from 1 upwards. Entries for
/// requests that another server of the site handled, in case the client retries here, are numbered
/// from -1 downwards. Each kind therefore evicts only its own oldest entries.
struct ResponseTable {
    /// The last numbers that were assigned, as magnitudes.
    struct Counters {
        var own = 0
        var otherServers = 0
    }

    private enum Flag {
        static let isNew: UInt8 = 1
        static let hasSerialNumber: UInt8 = 2
    }

    let session: Session

    private static func hash(_ name: String) -> [UInt8] { Blake2b.hash(Array(name.utf8)).array }

    func counters() -> Deferred<Counters> {
        session.queue(
            """
            SELECT max(number) AS highest, min(number) AS lowest FROM holdfast.answer
            WHERE store = \(session.store) AND number <> 0
            """
        ).map {
            Counters(own: max(0, $0[0]["highest"].int), otherServers: -min(0, $0[0]["lowest"].int))
        }
    }

    /// Returns the stored responses, with nil for each that cannot be decoded.
    func responses(to names: [String]) -> Deferred<[String: IdempotencyEntry?]> {
        session.queue(
            for: names,
            """
            SELECT u.n, (SELECT bytes FROM holdfast.answer
                WHERE store = \(session.store) AND name = u.name) AS bytes
            FROM unnest(\(each: names.map(Self.hash))) WITH ORDINALITY u(name, n)
            """
        ).map { rows in
            var found: [String: IdempotencyEntry?] = [:]
            for row in rows {
                // An absent response is NULL, which has no bytes.
                let bytes: [UInt8] = row["bytes"].bytes
                if !bytes.isEmpty { found[names[row["n"].int - 1]] = .some(Self.decode(bytes)) }
            }
            return found
        }
    }

    /// Returns this server's oldest retained response, or nil if none has been evicted yet.
    func oldest() -> Deferred<IdempotencyEntry?> {
        session.queue(
            """
            SELECT bytes FROM holdfast.answer WHERE store = \(session.store) AND number > (
                SELECT max(number) - \(StoreLimits.idempotencyKeys) FROM holdfast.answer
                WHERE store = \(session.store) AND number > \(StoreLimits.idempotencyKeys))
            ORDER BY number LIMIT 1
            """
        ).map { $0.first.flatMap { Self.decode($0.only.bytes) } }
    }

    func add(_ responses: [(name: String, answer: IdempotencyEntry)], counters: inout Counters) {
        let before = counters
        var rows: [String: (number: Int, bytes: [UInt8])] = [:]
        for (name, response) in responses {
            let isOwn = !name.hasPrefix(IdempotencyEntry.neighbourPrefix)
            if isOwn { counters.own += 1 } else { counters.otherServers += 1 }
            rows[name] = (isOwn ? counters.own : -counters.otherServers, Self.encode(response))
        }
        session.queue(
            for: rows,
            """
            INSERT INTO holdfast.answer SELECT \(session.store), * FROM unnest(
            \(each: rows.values.map(\.number)), \(each: rows.keys.map(Self.hash)),
            \(each: rows.values.map(\.bytes))) ON CONFLICT (store, name)
            DO UPDATE SET number = excluded.number, bytes = excluded.bytes
            """)
        expire(from: before.own, to: counters.own, sign: 1)
        expire(from: before.otherServers, to: counters.otherServers, sign: -1)
    }

    /// Evicts the entries that became too old when a counter rose from `old` to `new`. The range
    /// has two bounds, so that PostgreSQL does not rescan the index entries of earlier evictions.
    private func expire(from old: Int, to new: Int, sign: Int) {
        let first: Int = max(old - StoreLimits.idempotencyKeys + 1, 1)
        let last: Int = new - StoreLimits.idempotencyKeys
        guard last >= first else { return }
        let ends = [sign * first, sign * last].sorted()
        session.queue(
            """
            DELETE FROM holdfast.answer
            WHERE store = \(session.store) AND number BETWEEN \(ends[0]) AND \(ends[1])
            """)
    }

    /// Encodes a response. Authors are repeated in full, because PostgreSQL compresses long values.
    private static func encode(_ response: IdempotencyEntry) -> [UInt8] {
        var writer = WireWriter()
        func write(_ dots: [Dot]) {
            writer.count(dots.count)
            for dot in dots {
                writer.author(dot.author)
                writer.u64(dot.sequence)
            }
        }
        writer.append(response.requestHash)
        writer.u8(response.attempts == nil ? 0 : 1)
        if let attempts = response.attempts {
            writer.u64(attempts.fingerprint.bits)
            writer.u64(attempts.firstStamp.value)
            write(attempts.startDots)
        }
        for receipt in response.receipts {
            write(receipt.dot.map { [$0] } ?? [])
            write(receipt.live)
            writer.u8(
                (receipt.isNew ? Flag.isNew : 0)
                    | (receipt.number == nil ? 0 : Flag.hasSerialNumber))
            writer.u8(receipt.value == nil ? 0 : 1)
            if let value = receipt.value { writer.signed(value) }
            writer.short((receipt.etag == EntityTag.of(receipt.live) ? "" : receipt.etag).utf8)
            receipt.number?.encode(to: &writer)
        }
        return writer.bytes
    }

    private static func decode(_ bytes: [UInt8]) -> IdempotencyEntry? {
        var reader = WireReader(bytes)
        func dots() throws -> [Dot] {
            try (0..<reader.count("dots", limit: 1 << 20)).map { _ in
                Dot(author: try reader.author(), sequence: try reader.sequence())
            }
        }
        do {
            let request: Digest = try reader.bytes32()
            let attempts: RequestAttempts? =
                try reader.u8() == 0
                ? nil
                : RequestAttempts(
                    fingerprint: RequestFingerprint(bits: try reader.u64()),
                    firstStamp: HybridTime(try reader.u64()), startDots: try dots())
            var receipts: [Receipt] = []
            while reader.left > 0 {
                let (newDots, live, flags) = (try dots(), try dots(), try reader.u8())
                let value = try reader.u8() == 0 ? nil : try reader.signed()
                let tag = String(decoding: try reader.short(), as: UTF8.self)
                let number =
                    flags & Flag.hasSerialNumber == 0 ? nil : try SerialNumber(from: &reader)
                receipts.append(
                    Receipt(
                        dot: newDots.first, live: live, isNew: flags & Flag.isNew != 0,
                        value: value,
                        tag: tag.isEmpty ? nil : tag, number: number))
            }
            return IdempotencyEntry(requestHash: request, receipts: receipts, attempts: attempts)
        } catch { return nil }
    }
}
