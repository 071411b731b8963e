// SPDX-License-Identifier: Apache-2.0

import Logging
import Mesh
import MeshReplication

/// What is logged, and in which format.
enum LogGroup: SettingGroup {
    private static let levelNames: String = "trace, debug, info, notice, warning, error or critical"

    static let settings: [Setting] = [
        .text("log.level", default: "info", help: "The log level: \(levelNames).") {
            $0.logLevels.general = try member(named: $1)
        },
        .list(
            "log.parts",
            help: """
                Log levels per component (PART=LEVEL, comma-separated). The parts are links, \
                trust, records, content, http and program.
                """
        ) { settings, items in
            for item in items {
                let sides: [String] = item.split(separator: "=").map(String.init)
                let level: Logger.Level = try member(named: sides[1])
                settings.logLevels.bySubsystem[try member(named: sides[0])] = level
            }
        },
        .text("log.format", default: "text", help: "The log format: text or json.") {
            $0.isJSONLog = $1.lowercased() == "json"
        },
    ]

    private static func member<Member: RawRepresentable<String>>(named name: String) throws
        -> Member
    {
        guard let member = Member(rawValue: name.lowercased()) else {
            throw SettingsError("the log has no level or part '\(name)'")
        }
        return member
    }
}
