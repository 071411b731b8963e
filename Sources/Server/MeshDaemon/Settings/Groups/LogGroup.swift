// SPDX-License-Identifier: Apache-2.0

import Logging
import Mesh

/// What is logged, and in which format.
enum LogGroup: SettingGroup {
    private static let levelNames: String = "trace, debug, info, notice, warning, error or critical"

    static let settings: [Setting] = [
        .text("log.level", default: "info", help: "The log level: \(levelNames).") {
            settings, text in
            guard let level = Logger.Level(rawValue: text.lowercased()) else {
                throw SettingsError("log.level must be \(levelNames), not '\(text)'")
            }
            settings.logLevels.general = level
        },
        .list(
            "log.parts",
            help: """
                Log levels per component (PART=LEVEL, comma-separated). The parts are links, \
                trust, records, content, http and program.
                """
        ) { settings, items in
            for item in items {
                let sides: [String] = item.lowercased().split(separator: "=").map(String.init)
                guard sides.count == 2, let part = LogCode.Subsystem(rawValue: sides[0]),
                    let level = Logger.Level(rawValue: sides[1])
                else {
                    let parts: String = LogCode.Subsystem.allCases.map(\.rawValue).joined(
                        separator: ", ")
                    throw SettingsError(
                        "log.parts: '\(item)' is not PART=LEVEL, such as links=debug (the parts are \(parts))"
                    )
                }
                settings.logLevels.bySubsystem[part] = level
            }
        },
        .text("log.format", default: "text", help: "The log format: text or json.") {
            settings, text in
            let format: String = text.lowercased()
            guard ["text", "json"].contains(format) else {
                throw SettingsError("log.format must be text or json, not '\(format)'")
            }
            settings.isJSONLog = format == "json"
        },
    ]
}
