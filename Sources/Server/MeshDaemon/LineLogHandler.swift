// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Logging
import Mesh
import MeshCore
import MeshProcess
import Synchronization

/// From which level on lines are written: one for all, and others for some parts.
struct LogLevels: Sendable {
    var general: Logger.Level
    var ofParts: [LogCode.Part: Logger.Level]

    /// The least of all: what is below it is not even put together.
    var least: Logger.Level { ofParts.values.reduce(general, min) }

    func lets(_ level: Logger.Level, of code: LogCode?) -> Bool {
        level >= (code.flatMap { ofParts[$0.part] } ?? general)
    }
}

/// One line an event on standard error, as text or JSON, or an entry of systemd's journal.
struct LineLogHandler: LogHandler {
    var logLevel: Logger.Level
    var metadata: Logger.Metadata = [:]
    let levels: LogLevels
    let isJSON: Bool
    let journal: Journal?

    init(_ levels: LogLevels, isJSON: Bool, journal: Journal?) {
        logLevel = levels.least
        self.levels = levels
        self.isJSON = isJSON
        self.journal = journal
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        var fields = metadata.merging(event.metadata ?? [:]) { _, new in new }
            .mapValues { "\($0)" }
        // Libraries' own lines have no code.
        let name = fields.removeValue(forKey: LogCode.field) ?? "other"
        guard levels.lets(event.level, of: LogCode(rawValue: name)) else { return }
        guard let leftOut = LogRate.admit(name, event.level) else { return }
        if leftOut > 0 { fields["left_out"] = "\(leftOut)" }
        let sorted = fields.sorted { $0.key < $1.key }
        let line = text(event, name, fields: sorted)
        LogTail.add(line)
        // 'journalctl' shows the message alone.
        let words = sorted.reduce("\(event.message)") { $0 + " \($1.key)=\($1.value)" }
        LogWriter.submit { [journal, level = event.level] in
            if journal?.write(words, level, code: name, fields: sorted) != true {
                StandardStream.errors.write((line + "\n").utf8)
            }
        }
    }

    private func text(
        _ event: LogEvent, _ code: String, fields: [(key: String, value: String)]
    ) -> String {
        let time = Date().formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
        guard isJSON else {
            let start = "\(time) \(event.level.rawValue.uppercased()) \(code): \(event.message)"
            return fields.reduce(start) { $0 + " \($1.key)=\($1.value)" }.visible
        }
        var object = [
            "time": time, "level": event.level.rawValue, "code": code,
            "message": "\(event.message)",
        ]
        for (key, value) in fields { object[key] = value }
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        let data = try? encoder.encode(object)
        return String(decoding: data ?? Data(), as: UTF8.self).visibleJSON
    }
}

/// Lets a line that comes again and again fill no disk: of each code so many a minute are written.
enum LogRate {
    private struct Minute {
        var number: Int64
        var written = 0
        var leftOut = 0
    }

    private static let linesPerMinute = 30
    private static let minutes = Mutex<[String: Minute]>([:])

    /// - Returns: how many lines of the code were left out since the last one; nil where this one
    ///   is too.
    static func admit(_ code: String, _ level: Logger.Level) -> Int? {
        // Who wants to see everything does.
        if level < .info { return 0 }
        // An audit trail must have no gaps.
        if code == LogCode.operatorAction.rawValue { return 0 }
        let now = Int64(Date().timeIntervalSince1970 / 60)
        return minutes.withLock { minutes in
            var minute = minutes[code] ?? Minute(number: now)
            defer { minutes[code] = minute }
            if minute.number != now {
                (minute.number, minute.written) = (now, 0)
            }
            guard minute.written < linesPerMinute else {
                minute.leftOut += 1
                return nil
            }
            minute.written += 1
            defer { minute.leftOut = 0 }
            return minute.leftOut
        }
    }
}

/// The last lines of the log, for an operator who asks from afar.
enum LogTail {
    private static let countMax = 500
    private static let lines = Mutex<[String]>([])

    static var all: [String] { lines.withLock { $0.suffix(countMax) } }

    static func add(_ line: String) {
        lines.withLock { lines in
            if lines.count == 2 * countMax { lines.removeFirst(countMax) }
            lines.append(line)
        }
    }
}
