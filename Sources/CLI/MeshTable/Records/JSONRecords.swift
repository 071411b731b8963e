// SPDX-License-Identifier: Apache-2.0

import MeshCore

/// Turns JSON objects into records. A line of `meshctl export` gives the record that it describes.
package final class JSONRecords: InputRecords {
    private static let checkedCountMax = 100
    private static let ttlDaysMax: Int = 3650
    /// An object with three of these members probably comes from an export.
    private static let exportMembers: [String] = ["scope", "content_type", "etag", "written_ms"]

    package private(set) var skippedCount: Int = 0

    private var checkedCount = 0
    private let objects: JSONObjectReader
    private let options: RecordOptions
    private let warnings: Warnings
    /// Counts consecutive exported log entries with the same key, which an export marks as `twin`.
    private var lastDuplicate = (scope: "", key: [UInt8](), count: 0)

    package init(_ text: @escaping ByteStream, options: RecordOptions, warnings: Warnings) {
        self.warnings = warnings
        objects = JSONObjectReader(text)
        self.options = options
    }

    package var isArray: Bool { objects.isArray }

    package func next() throws -> ImportRecord? {
        while let object = try objects.next() {
            if options.skipsEmpty.contains(where: { Self.isEmpty($0, in: object) }) {
                skippedCount += 1
                continue
            }
            let record: ImportRecord = try self.record(of: object)
            guard case .exported = record.value, try secondsLeft(of: object) ?? 1 <= 0 else {
                return record
            }
            warnings.add("a record has expired since the export, and is skipped", line: object.line)
        }
        return nil
    }

    private static func isEmpty(_ field: String, in object: JSONObject) -> Bool {
        let position: Int? = Header.position(of: field, in: object.members.map(\.name))
        return position.map { isEmpty(object.members[$0].value) } ?? true
    }

    /// Matches `null` and `""`.
    private static func isEmpty(_ json: [UInt8]) -> Bool {
        json.first == UInt8(ascii: "n") || json.elementsEqual("\"\"".utf8)
    }

    /// Returns nil for an exported record that is permanent.
    private func secondsLeft(of object: JSONObject) throws(TableError) -> Int? {
        guard let json = object["expires"], json != Array("null".utf8) else { return nil }
        guard let seconds = object.string("expires").flatMap(options.secondsUntil) else {
            throw TableError(
                "'expires' must be a time such as 2030-01-31T12:00:00Z, not \(json[...].quoted)",
                line: object.line)
        }
        return seconds
    }

    private func record(of object: JSONObject) throws -> ImportRecord {
        let fields: [String] =
            options.key + options.optionalKey.filter { !Self.isEmpty($0, in: object) }
        let parts = try fields.map { try keyPart($0, of: object) }
        let key = Array(parts.map(\.text).joined(separator: "/").utf8)
        if object["deleted"] == Array("true".utf8),
            object.string("etag") != nil || object.string("scope").flatMap({ Scope($0) }) != nil
        {
            throw TableError("a tombstone cannot be imported; remove this line", line: object.line)
        }
        guard let (scope, value) = try exported(object) else {
            for (field, part) in zip(fields, parts)
            where !options.allowsRoundedKeys && part.written.isRoundedCode {
                throw TableError.roundedKey(part.written, in: field, line: object.line)
            }
            return try ImportRecord(line: object.line, key: key, value: try value(of: object))
        }
        var suffix = ""
        if object["twin"] == Array("true".utf8) {
            let isRepeat: Bool = lastDuplicate.scope == scope && lastDuplicate.key == key
            lastDuplicate = (scope, key, isRepeat ? lastDuplicate.count + 1 : 1)
            if lastDuplicate.count > 1 {
                suffix = "~\(lastDuplicate.count)"
                warnings.add(
                    "a log entry shares its key with an earlier one, so its key gets a suffix such as '~2'",
                    line: object.line)
            }
        }
        var record = try ImportRecord(line: object.line, key: key + suffix.utf8, value: value)
        let audience = scope.drop { $0 != "@" }
        if audience.hasPrefix("@site/") { record.site = String(audience.dropFirst(6)) }
        return record
    }

    /// A field's share of the key, and the same as the file spells it.
    private typealias KeyPart = (text: String, written: Bytes)

    private func keyPart(_ field: String, of object: JSONObject) throws(TableError) -> KeyPart {
        let names = object.members.map(\.name)
        guard let position = Header.position(of: field, in: names),
            case let (name, value) = object.members[position], value.first != UInt8(ascii: "n")
        else {
            throw TableError(
                "the key field '\(field)' is missing or null (see --skip-empty); the fields are \(Header.list(names))",
                line: object.line)
        }
        guard !Self.isEmpty(value) else { throw .emptyKey(name, line: object.line) }
        if let text = object.string(name) { return (text, Bytes(text.utf8)) }
        guard value.first != UInt8(ascii: "{"), value.first != UInt8(ascii: "[") else {
            throw TableError("the key field '\(field)' is an object or array", line: object.line)
        }
        let text = value[...].string
        // Booleans and numbers must keep these spellings, or a new import would create other keys.
        if let flag = Bool(text) { return (flag ? "1" : "0", value[...]) }
        let isInteger: Bool = value.dropFirst().allSatisfy(\.isDigit)
        return (isInteger ? text : Double(text)?.description ?? text, value[...])
    }

    private func value(of object: JSONObject) throws(TableError) -> ImportRecord.Value {
        guard options.isCounter else {
            checkNotation(of: object)
            return .json(object.text)
        }
        let position = try options.counterPosition(
            in: object.members.map(\.name), line: object.line)
        let (name, json) = object.members[position]
        let text = object.string(name).map { Bytes($0.utf8) }
        let mark = text == nil ? .point : options.types.decimal ?? .point
        return try .count(text ?? json[...], mark: mark, line: object.line)
    }

    /// Warns of strings among the first objects that queries would misread.
    private func checkNotation(of object: JSONObject) {
        guard checkedCount < Self.checkedCountMax else { return }
        checkedCount += 1
        for (name, _) in object.members.prefix(256) where !options.key.contains(name) {
            guard let text = object.string(name).map({ Bytes($0.utf8) }) else { continue }
            if let date = DateText(text), !date.isISO,
                DateOrder.allCases.contains(where: { date.date(in: $0) != nil })
            {
                warnings.add(
                    "field '\(name)' has dates that will not sort by date; write them as YYYY-MM-DD",
                    line: object.line)
            } else if text.contains(where: { $0 == 0x2c || $0 == 0x2e }),
                (NumberText(text, mark: .point) ?? NumberText(text, mark: .comma))?.isFormatted
                    == true
            {
                warnings.add(
                    "field '\(name)' has formatted numbers that queries cannot read; write them as JSON numbers",
                    line: object.line)
            }
        }
    }

    private func exported(_ object: JSONObject) throws(TableError) -> (String, ImportRecord.Value)?
    {
        guard let scope = object.string("scope"), let type = object["content_type"],
            Scope(scope) != nil || (object.string("etag") != nil && object.string("author") != nil),
            let member = ["text", "base64", "value"].first(where: { object[$0] != nil }),
            let body = object[member]
        else {
            if Self.exportMembers.count(where: { object[$0] != nil }) >= 3 {
                warnings.add(
                    "this looks like an exported record, but lacks its 'scope', 'content_type' or value, so the whole object is stored",
                    line: object.line)
            }
            return nil
        }
        if options.isCounter {
            // A counter is exported as {"value":N}. Other records are read like any object.
            let text = object.string(member).map { Array($0.utf8) } ?? body
            return (scope, try value(of: JSONObject(text, line: object.line)))
        }
        var members: [UInt8] = "\"\(member)\":".utf8 + body + ",\"content_type\":".utf8 + type
        if let seconds = try secondsLeft(of: object) {
            let ttl: Int = min(seconds, Self.ttlDaysMax * 86_400)
            if ttl < seconds {
                warnings.add(
                    "'expires' is beyond the limit, so the record will expire in \(Self.ttlDaysMax) days; remove 'expires' to keep it for ever",
                    line: object.line)
            }
            members += ",\"ttl\":\"\(ttl)s\"".utf8
        }
        return (scope, .exported(members))
    }
}
