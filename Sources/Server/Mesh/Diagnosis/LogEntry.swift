// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import Logging
internal import MeshCore

/// One line of a server's log.
package struct LogEntry: Equatable, Sendable {
    let timeMs: UInt64
    let level: Logger.Level
    let code: String
    var message: String
    var fields: [String: String]

    /// - Parameter timeMs: milliseconds since 1970; now by default.
    package init(
        _ level: Logger.Level, code: String, message: String, fields: [String: String] = [:],
        timeMs: UInt64? = nil
    ) {
        self.timeMs = timeMs ?? SystemClock().wallMilliseconds
        self.level = level
        self.code = code
        self.message = message
        self.fields = fields
    }

    package var sortedFields: [(key: String, value: String)] { fields.sorted { $0.key < $1.key } }

    package var messageWithFields: String {
        sortedFields.reduce(message) { $0 + " \($1.key)=\($1.value)" }
    }

    package func line(isJSON: Bool) -> String {
        let time: String = Date(timeIntervalSince1970: Double(timeMs) / 1000)
            .formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
        guard isJSON else {
            return "\(time) \(level.rawValue.uppercased()) \(code): \(messageWithFields)".visible
        }
        let object: [String: String] = [
            "time": time, "level": level.rawValue, "code": code, "message": message,
        ]
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        let data: Data? = try? encoder.encode(object.merging(fields) { $1 })
        return String(decoding: data ?? Data(), as: UTF8.self).visibleJSON
    }

    /// Joins the parts with tabs, which `visible` escapes within them. A cut entry ends in "…".
    func encoded(limit: Int) -> [UInt8] {
        let parts: [String] =
            ["\(timeMs)", level.rawValue, code, message] + sortedFields.map { "\($0)=\($1)" }
        let bytes: [UInt8] = Array(parts.map(\.visible).joined(separator: "\t").utf8)
        if bytes.count <= limit { return bytes }
        let ellipsis: [UInt8] = Array("…".utf8)
        let end: Int? = bytes[...(limit - ellipsis.count)].lastIndex { !UTF8.isContinuation($0) }
        return bytes[..<(end ?? 0)] + ellipsis
    }

    init?(decoding bytes: ArraySlice<UInt8>) {
        let parts: [String] =
            bytes.split(separator: UInt8(ascii: "\t"), omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        guard parts.count >= 4, let time = UInt64(parts[0]),
            let level = Logger.Level(rawValue: parts[1])
        else { return nil }
        self.init(level, code: parts[2], message: parts[3], timeMs: time)
        for field in parts.dropFirst(4) {
            let name: Substring = field.prefix { $0 != "=" }
            fields[String(name)] = String(field.dropFirst(name.count + 1))
        }
    }
}
