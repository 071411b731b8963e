// SPDX-License-Identifier: Apache-2.0

import Foundation
import Logging
import Mesh
import MeshReplication
import Testing

/// Operators filter logs by code, so the manual's table in Logs.md must match `LogCode`.
@Suite struct `The reference of log codes` {
    @Test func `the settings accept every part and level`() {
        #expect(SettingFormat.logParts == LogCode.Subsystem.allCases.map(\.rawValue))
        #expect(SettingFormat.logLevels == Logger.Level.allCases.map(\.rawValue))
    }

    @Test func `lists every code with its level and subsystem`() throws {
        let repository = URL(filePath: #filePath).deletingLastPathComponent()
            .deletingLastPathComponent()
            .deletingLastPathComponent().deletingLastPathComponent()
        let article = repository.appending(path: "Sources/Documentation/Reference/Logs.md")
        var listed: [String: String] = [:]
        for line in try String(contentsOf: article, encoding: .utf8).split(separator: "\n") {
            let cells = line.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
            guard cells.count >= 3, cells[0].hasPrefix("`") else { continue }
            for code in cells[0].split(separator: ",") {
                let name = code.trimmingCharacters(in: CharacterSet(charactersIn: " `"))
                listed[name] = "\(cells[1]) \(cells[2])"
            }
        }
        let codes = Dictionary(
            uniqueKeysWithValues: LogCode.allCases.map {
                ($0.rawValue, "\($0.level) \($0.subsystem)")
            })
        #expect(listed == codes)
    }
}
