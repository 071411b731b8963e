// SPDX-License-Identifier: Apache-2.0

/// Collects a table's row changes as messages, and keeps only the latest one for each record.
package struct RowBatch: Sendable {
    package static let countMax = 2000
    private static let bytesMax = 2 << 20

    private var entries: [Message?] = []
    private var indexes: [RecordAddress: Int] = [:]
    private var byteCount = 0
    /// Counts the inserted and updated rows, including those that the filter excluded.
    package internal(set) var matches: FilterMatches = FilterMatches()

    package init() {}

    package var messages: [Message] { entries.compactMap(\.self) }
    package var isEmpty: Bool { entries.isEmpty }
    package var isFull: Bool { entries.count >= Self.countMax || byteCount >= Self.bytesMax }

    package mutating func add(_ message: Message) {
        byteCount += message.byteCount
        let record = message.record
        if let record, let index = indexes[record] {
            entries[index] = message
        } else {
            if let record { indexes[record] = entries.count }
            entries.append(message)
        }
    }

    /// Counts an inserted or updated row, whose message is nil if the filter excluded it.
    mutating func add(admitted message: Message?) {
        matches.record(isMatch: message != nil)
        if let message { add(message) }
    }

    mutating func withdraw(_ record: RecordAddress) {
        if let index = indexes[record] { entries[index] = nil }
    }
}

extension Message {
    /// A row as JSON, or the removal of a record if `row` is nil.
    package init(topic: String, row: [UInt8]?, record: RecordAddress?) {
        self.init(topic: topic, body: row)
        key = record.map { Array($0.key.utf8) }
        headers["namespace"] = record?.namespace
        headers["site"] = record?.site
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
        return try write(row: row, topic: message.topic)
    }
}
