// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Logging
import Mesh
import MeshCore
import MeshProcess
import Synchronization

/// The minimum log level, with overrides for individual subsystems.
struct LogLevels: Sendable {
    var general: Logger.Level
    var bySubsystem: [LogCode.Subsystem: Logger.Level]

    /// The lowest configured level. Messages below it are not even formatted.
    var lowest: Logger.Level { bySubsystem.values.reduce(general, min) }

    func allows(_ level: Logger.Level, of code: LogCode?) -> Bool {
        level >= (code.flatMap { bySubsystem[$0.subsystem] } ?? general)
    }
}

/// Logs each event to systemd's journal, or else as one line of text or JSON on standard error.
struct LineLogHandler: LogHandler {
    var logLevel: Logger.Level
    var metadata: Logger.Metadata = [:]
    let levels: LogLevels
    let isJSON: Bool
    let journal: Journal?
    let stored: ProcessLog

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        var fields = metadata.merging(event.metadata ?? [:]) { _, new in new }
            .mapValues { "\($0)" }
        // Messages from libraries have no code.
        let name = fields.removeValue(forKey: LogCode.metadataKey) ?? "other"
        guard levels.allows(event.level, of: LogCode(rawValue: name)) else { return }
        guard let suppressed = LogRate.admit(name, event.level) else { return }
        if suppressed > 0 { fields["left_out"] = "\(suppressed)" }
        let entry = LogEntry(event.level, code: name, message: "\(event.message)", fields: fields)
        stored.append(entry)
        LogWriter.submit { [journal, isJSON, level = event.level] in
            // `journalctl` shows only the message by default, so the fields are repeated in it.
            let message: String = entry.messageWithFields
            if journal?.write(message, level, code: name, fields: entry.sortedFields) != true {
                StandardStream.errors.write((entry.line(isJSON: isJSON) + "\n").utf8)
            }
        }
    }
}

/// Limits the lines per minute of each log code, so that a repeating event cannot fill the disk.
enum LogRate {
    private struct Minute {
        var number: Int64
        var written = 0
        var suppressed = 0
    }

    private static let linesPerMinute = 30
    private static let minutes = Mutex<[String: Minute]>([:])

    /// Returns nil to suppress this line, or else how many were suppressed since the last one.
    static func admit(_ code: String, _ level: Logger.Level) -> Int? {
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
                minute.suppressed += 1
                return nil
            }
            minute.written += 1
            defer { minute.suppressed = 0 }
            return minute.suppressed
        }
    }
}
