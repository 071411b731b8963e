// SPDX-License-Identifier: Apache-2.0

/// Collects a table's row changes as messages, and keeps only the latest one for each row.
package struct RowBatch: Sendable {
    private enum Key: Hashable {
        case record(RecordAddress)
        case unaddressed(id: String?)
    }

    package static let countMax = 2000
    private static let bytesMax = 2 << 20

    private var entries: [Message?] = []
    private var indexes: [Key: Int] = [:]
    private var byteCount = 0
    /// Counts the inserted and updated rows, including those that the filter excluded.
    package internal(set) var matches: FilterMatches = FilterMatches()

    package init() {}

    package var messages: [Message] { entries.compactMap(\.self) }
    package var isEmpty: Bool { entries.isEmpty }
    package var isFull: Bool { entries.count >= Self.countMax || byteCount >= Self.bytesMax }

    package mutating func add(_ message: Message) {
        byteCount += message.byteCount
        let key: Key = message.record.map(Key.record) ?? .unaddressed(id: message.id)
        if let index = indexes[key] {
            entries[index] = message
        } else {
            indexes[key] = entries.count
            entries.append(message)
        }
    }

    /// Counts an inserted or updated row, whose message is nil if the filter excluded it.
    mutating func add(admitted message: Message?) {
        matches.record(isMatch: message != nil)
        if let message { add(message) }
    }

    mutating func withdraw(_ record: RecordAddress) {
        if let index = indexes[.record(record)] { entries[index] = nil }
    }
}

extension Message {
    /// This is twice a record's limit, because `value` may select only a part of the row.
    private static let letterBytesMax: Int = 128 << 10

    /// A row as JSON, or its removal if `row` is nil. Only a row without a record has an `id`.
    package init(topic: String, row: [UInt8]?, record: RecordAddress?, id: String? = nil) {
        self.init(topic: topic, body: row)
        self.id = id
        key = record.map { Array($0.key.utf8) }
        headers["namespace"] = record?.namespace
        headers["site"] = record?.site
    }

    /// The id of the row's dead letter, which is equal for all values of the row.
    package var rowID: String { record?.fingerprint ?? id ?? fingerprint }

    /// The row as its dead letter keeps it. The table has the rest of an oversized one.
    package var abridged: Message {
        var letter: Message = self
        letter.replaceBody(with: body.map { Array($0.prefix(Self.letterBytesMax)) })
        letter.byteCount = byteCount
        return letter
    }

    package var record: RecordAddress? {
        guard let key, let namespace = headers["namespace"] else { return nil }
        return RecordAddress(
            namespace: namespace, site: headers["site"], key: String(decoding: key, as: UTF8.self))
    }
}

extension Mapping {
    package func write(forRow message: Message) throws(BridgeError) -> MappedWrite? {
        guard let row = message.body else {
            return message.record.map {
                MappedWrite(namespace: $0.namespace, site: $0.site, key: $0.key, effect: .delete)
            }
        }
        // `Message` truncates an oversized body, while `byteCount` keeps the original length.
        guard row.count == message.byteCount else {
            throw BridgeError("the row has \(message.byteCount) bytes; select fewer columns")
        }
        // A database in the encoding SQL_ASCII stores any bytes.
        guard String(validating: row, as: UTF8.self) != nil else {
            throw BridgeError("the row has text that is not valid UTF-8")
        }
        return try write(row: row, topic: message.topic, at: message.record)
    }
}
