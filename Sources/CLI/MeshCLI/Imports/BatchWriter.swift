// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshCore
import MeshCrypto
import MeshTable

/// A record on its way to the server.
struct ImportRow: Sendable {
    /// How many rows were sent before it.
    let number: Int
    let site: String?
    let record: ImportRecord
}

/// Makes the requests of an import.
struct BatchWriter: Sendable {
    typealias Sender = BatchSender<ImportRow, WriteCounts>
    typealias Rows = [ImportRecord]

    let client: NodeClient
    let namespace: String
    let name: InputName
    /// Whether the server only checks the rows. They count as written if it would accept them.
    let isDryRun: Bool
    let skipsUnchanged: Bool
    /// Identifies the file and its key columns. It is nil if no idempotency keys are needed.
    let fingerprint: String?

    /// - Parameter rows: all go to one site.
    func write(_ rows: ArraySlice<ImportRow>) async -> Sender.Outcome {
        guard let first = rows.first else { return .written(WriteCounts()) }
        let key: String? = fingerprint.map {
            let text: String =
                "\(namespace) \(first.site ?? "") \($0) \(first.number) \(rows.count) "
            return "import-\(Blake2b.hash(Array(text.utf8)).description.prefix(32))"
        }
        do {
            return .written(
                try await write(rows.map(\.record), at: first.site, idempotencyKey: key))
        } catch let problem as Problem where problem.mayBeAboutOneRow || problem.isAddOnlyRefusal {
            return .refused(problem)
        } catch { return .failed(error) }
    }

    /// Predicts whether a row that repeats an earlier row's key would be refused. That happens in
    /// an append-only (log) namespace, and with a token that may only add keys.
    ///
    /// A dry run has not stored the earlier row, so this sends the row twice in one batch.
    func refusal(ofRepeated row: ImportRecord, at site: String?, isChanged: Bool) async -> Failure?
    {
        precondition(isDryRun)
        if case .count = row.value { return nil }
        do {
            _ = try await send(puts([row, row]), to: site, idempotencyKey: nil)
            return nil
        } catch let problem as Problem where problem.code == "exists" {
            // An import skips an entry that a log already has.
            return isChanged ? failure(problem, rows: [row]) : nil
        } catch let problem as Problem where problem.status < 500 && !problem.isAddOnlyRefusal {
            // Ignore other errors. If one is real, the row's own batch reports it.
            return nil
        } catch { return failure(error, rows: [row]) }
    }

    private func write(_ rows: Rows, at site: String?, idempotencyKey: String?) async throws
        -> WriteCounts
    {
        if case .count = rows.first?.value { return try await setCounters(rows, at: site) }
        do {
            return try await send(puts(rows), to: site, idempotencyKey: idempotencyKey)
        } catch let problem as Problem
            where ["exists", "idempotency_mismatch"].contains(problem.code)
        {
            // A log may hold some of the rows from an earlier version of the file.
            var missing: [ImportRecord] = []
            for row in rows {
                let stored: NodeClient.Value?
                do { stored = try await value(of: row, at: site) } catch is Problem {
                    throw problem
                }
                if stored.map({ row.value.body == $0.body }) != true { missing.append(row) }
            }
            var counts: WriteCounts = try await send(puts(missing), to: site, idempotencyKey: nil)
            counts.unchanged += rows.count - missing.count
            return counts
        }
    }

    /// Increments each counter by its difference from the wanted value, so that a second run
    /// changes nothing.
    private func setCounters(_ rows: Rows, at site: String?) async throws -> WriteCounts {
        var counts = WriteCounts()
        var writes: [UInt8] = []
        var seen: Set<[UInt8]> = []
        for row in rows.reversed() where seen.insert(row.key).inserted {
            guard case .count(let wanted) = row.value else { continue }
            let amounts: [Int64]
            if let stored = try await value(of: row, at: site) {
                guard let current = (try? stored.decoded(as: [String: Int64].self))?["value"],
                    current.magnitude < 1 << 62
                else {
                    throw ClientError.unexpected("a counter's value is not an integer")
                }
                amounts = current == wanted ? [] : [wanted - current]
                counts.changed += amounts.count
            } else {
                // An increment cannot be zero, so it takes two to create a counter at zero.
                amounts = wanted == 0 ? [1, -1] : [wanted]
                counts.new += 1
            }
            for amount in amounts {
                begin("increment", of: row, in: &writes)
                writes += "\"by\":\(amount)}".utf8
            }
        }
        _ = try await send(
            writes, to: site, idempotencyKey: "import-\(Hex.encode(Sodium.random(16)))")
        counts.unchanged = rows.count - counts.new - counts.changed
        return counts
    }

    private func puts(_ rows: Rows) -> [UInt8] {
        var writes: [UInt8] = []
        writes.reserveCapacity(rows.reduce(0) { $0 + $1.byteCount + 32 })
        for row in rows {
            begin("put", of: row, in: &writes)
            if case .json(let json) = row.value {
                writes += "\"value\":".utf8
                writes += json
            } else if case .exported(let members) = row.value {
                writes += members
            }
            writes.append(UInt8(ascii: "}"))
        }
        return writes
    }

    private func begin(_ operation: String, of row: ImportRecord, in writes: inout [UInt8]) {
        writes += (writes.isEmpty ? "{\"op\":\"" : ",{\"op\":\"").utf8
        writes += operation.utf8
        writes += "\",\"key\":".utf8
        JSONText.append(row.key, to: &writes)
        writes.append(UInt8(ascii: ","))
    }

    private func send(_ writes: [UInt8], to site: String?, idempotencyKey: String?) async throws
        -> WriteCounts
    {
        guard !writes.isEmpty else { return WriteCounts() }
        var body = Array("{\"namespace\":".utf8)
        JSONText.append(Array(namespace.utf8), to: &body)
        if let site {
            body += ",\"site\":".utf8
            JSONText.append(Array(site.utf8), to: &body)
        }
        body += ",\"writes\":[".utf8
        body.reserveCapacity(body.count + writes.count + 2)
        body += writes
        body += "]}".utf8
        return try await retryingWhileBusy {
            guard isDryRun else {
                return try await EncodedBatch.write(
                    body, optionalKey: idempotencyKey, skipsUnchanged: skipsUnchanged, at: client)
                    ?? WriteCounts()
            }
            try await EncodedBatch.check(body, optionalKey: idempotencyKey, at: client)
            return WriteCounts()
        }
    }

    private func value(of row: ImportRecord, at site: String?) async throws -> NodeClient.Value? {
        do {
            return try await retryingWhileBusy {
                try await client.value(namespace, row.key[...].string, site: site)
            }
        } catch let problem as Problem where problem.code == "not_found" { return nil }
    }

    func failure(_ error: any Error, rows: Rows) -> Failure {
        guard let problem = error as? Problem, let first = rows.first, let last = rows.last else {
            return Failure(of: error) ?? Failure("\(error)")
        }
        let detail: Substring =
            problem.isAddOnlyRefusal
            ? "the key exists, and this token may only add keys"
            : problem.detail.trimmingPrefix("write \(problem.write ?? 0): ")
        guard rows.count == 1 else {
            return Failure(name("lines \(first.line) to \(last.line): \(detail)"))
        }
        return Failure(name("key \(first.key[...].quoted): \(detail)", line: first.line))
    }
}

extension ImportRecord {
    /// The size of the key and the value.
    var byteCount: Int {
        switch value {
        case .json(let bytes), .exported(let bytes): key.count + bytes.count
        case .count: key.count
        }
    }

    var keyHash: Int { KeyCount.hash(key) }
}

func retryingWhileBusy<Value>(_ request: () async throws -> Value) async throws -> Value {
    for attempt in 1..<10 {
        do { return try await request() } catch let problem as Problem
            where [429, 503].contains(problem.status)
        {
            try await Task.sleep(for: .milliseconds(200 * attempt))
        }
    }
    return try await request()
}

extension Problem {
    /// An import sets no conditions, so only a grant that is limited to new keys can cause this.
    fileprivate var isAddOnlyRefusal: Bool { status == 412 }

    var mayBeAboutOneRow: Bool { [400, 403, 409, 413, 415, 422].contains(status) }
}
