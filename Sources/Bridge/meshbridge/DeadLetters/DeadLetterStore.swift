// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBridgeCore
import MeshClient
import MeshCore

/// Stores one connector's dead letters (messages that it could not deliver) as mesh records. Each
/// letter has a metadata record, and its payload is split into parts that fit a record.
struct DeadLetterStore: Sendable {
    typealias Addition = (letter: DeadLetter, parts: [ArraySlice<UInt8>], old: DeadLetter?)

    static let partBytesMax = 48 << 10
    private static let batchWritesMax = 1000
    /// A request ends with the write that brings its keys and base64 text to this size.
    private static let batchBytesMax: Int = 600 << 10

    let mesh: MeshSession
    let keys: ConnectorKeys
    /// The durability of a letter, which may be a message's only copy.
    let ack: String?

    /// The key prefix of the `ReplayHistory` of each record to which letters have been replayed.
    private var histories: String { "replay-" + keys.deadLetters }

    func letters() async throws -> (letters: [DeadLetter], invalid: [String]) {
        var (letters, invalid) = ([DeadLetter](), [String]())
        for record in try await mesh.records(under: keys.deadLetters) {
            if let letter = try? MeshJSON.decode(DeadLetter.self, from: record.body),
                record.key == "\(keys.deadLetters)\(letter.id)",
                (0...DeadLetterIndex.partsMax).contains(letter.parts)
            {
                letters.append(letter)
            } else {
                invalid.append(record.key)
            }
        }
        return (letters, invalid)
    }

    func payload(of letter: DeadLetter) async throws -> Data? {
        var json = Data()
        for key in partKeys(of: letter) {
            guard let part = try await mesh.value(key) else { return nil }
            json += part.body
        }
        return json
    }

    /// A page of the parts of all letters.
    func parts(after: String?) async throws -> RecordsView {
        let prefix = String(keys.payload("", part: 0).dropLast("/0".count))
        return try await mesh.site.ask {
            try await $0.list(mesh.namespace, prefix: prefix, after: after)
        }
    }

    /// When the letter was stored. It uses the payload's time, as replays rewrite the metadata.
    func storedMs(of letter: DeadLetter) async throws -> UInt64? {
        let key = keys.payload(letter.id, part: 0)
        return try await mesh.site.ask {
            try await $0.list(mesh.namespace, prefix: key, limit: 1)
        }.records.first?.writtenMs
    }

    /// Writes the metadata after the payload, so that every listed letter is complete.
    func add(_ additions: [Addition]) async throws {
        var writes: [BatchWrite] = []
        for (letter, parts, old) in additions {
            writes += zip(partKeys(of: letter), parts).map { .put($0, $1) }
            writes.append(try .put("\(keys.deadLetters)\(letter.id)", json: letter))
            if let old { writes += partKeys(of: old).dropFirst(parts.count).map(BatchWrite.delete) }
        }
        try await write(writes)
    }

    func update(_ letters: [DeadLetter]) async throws {
        try await write(letters.map { try .put("\(keys.deadLetters)\($0.id)", json: $0) })
    }

    /// Deletes the metadata last, so that a crash leaves no orphaned payload.
    func remove(_ letters: [DeadLetter]) async throws {
        try await delete(
            letters.flatMap {
                partKeys(of: $0) + ["\(keys.requests)\($0.id)", "\(keys.deadLetters)\($0.id)"]
            })
    }

    /// A consistent view of the replay and discard requests by letter id; nil if they are changing.
    ///
    /// `meshctl` writes them in arrival order, but they are listed by id. One pass over several
    /// pages could therefore see a later request and miss an earlier one.
    func requests() async throws -> [String: DeadLetter.Request?]? {
        let records = try await mesh.records(under: keys.requests)
        if records.isEmpty { return [:] }
        let secondPass = try await mesh.records(under: keys.requests)
        guard secondPass.map(\.key) == records.map(\.key) else { return nil }
        let pairs: [(String, DeadLetter.Request?)] = records.map {
            (String($0.key.dropFirst(keys.requests.count)), .init(rawValue: $0.text ?? ""))
        }
        return Dictionary(pairs) { first, _ in first }
    }

    func request(for id: String) async throws -> (action: DeadLetter.Request?, etag: String)? {
        try await mesh.value(keys.requests + id).map {
            (DeadLetter.Request(rawValue: String(decoding: $0.body, as: UTF8.self)), $0.etag)
        }
    }

    /// Deletes a request, unless an operator has replaced it meanwhile.
    func removeRequest(for id: String, etag: String) async throws {
        do {
            try await mesh.write([BatchWrite(op: "delete", key: keys.requests + id, ifMatch: etag)])
        } catch let problem as Problem where problem.code == ErrorCode.preconditionFailed.rawValue {
        }
    }

    func history(of record: RecordAddress) async throws -> ReplayHistory {
        let body = try await mesh.value(histories + record.fingerprint)?.body ?? []
        // An unreadable history counts as empty. At worst, an earlier replay then looks like a
        // newer write, so the next letter does not overwrite the record.
        return (try? MeshJSON.decode(ReplayHistory.self, from: Data(body))) ?? ReplayHistory()
    }

    func save(_ history: ReplayHistory, of record: RecordAddress) async throws {
        try await mesh.write([.put(histories + record.fingerprint, json: history)], ack: ack)
    }

    func removeHistories(except records: [RecordAddress]) async throws {
        let stored = Set(try await mesh.records(under: histories).map(\.key))
        if stored.isEmpty { return }
        try await delete(Array(stored.subtracting(records.map { histories + $0.fingerprint })))
    }

    private func partKeys(of letter: DeadLetter) -> [String] {
        (0..<letter.parts).map { keys.payload(letter.id, part: $0) }
    }

    private func write(_ writes: [BatchWrite]) async throws {
        var rest: ArraySlice<BatchWrite> = writes[...]
        while !rest.isEmpty {
            var batch: [BatchWrite] = []
            var bytes: Int = 0
            while batch.count < Self.batchWritesMax, bytes < Self.batchBytesMax,
                let write = rest.popFirst()
            {
                batch.append(write)
                bytes += write.key.utf8.count + (write.base64?.utf8.count ?? 0)
            }
            _ = try await mesh.writeBatch(batch, ack: ack)
        }
    }

    private func delete(_ keys: [String]) async throws {
        var options = NodeClient.WriteOptions()
        options.ack = "local"
        for chunk in keys.chunks(of: Self.batchWritesMax) {
            let batch = BatchRequest(
                namespace: mesh.namespace, writes: chunk.map(BatchWrite.delete))
            _ = try await mesh.site.ask { [options] in try await $0.batch(batch, options: options) }
        }
    }
}
