// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshAPI
import Testing

/// Each API error code has an entry with its HTTP status, whether the request may have taken effect
/// (`remains`), and advice on retrying (`again`). Clients rely on the manual's copy of that table.
@Suite struct `The error catalogue` {
    /// The rows of the table in Errors.md, by error code.
    private func rows() throws -> [String: [String]] {
        let repository = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
        let article = repository.appending(path: "Sources/Documentation/Reference/Errors.md")
        let rows = try String(contentsOf: article, encoding: .utf8)
            .split(separator: "\n").filter { $0.hasPrefix("| `") }
            .map { line in
                line.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
            }
        return Dictionary(rows.map { ($0[0].filter { $0 != "`" }, $0) }) { $1 }
    }

    @Test func `matches the reference manual`() throws {
        let rows = try rows()
        #expect(Set(rows.keys) == Set(ErrorCode.allCases.map(\.rawValue)))
        for code in ErrorCode.allCases {
            let entry = code.entry
            let row = try #require(rows[code.rawValue])
            let advice =
                switch entry.again {
                case .changed: "fix the request"
                case .same: "retry"
                case .later: "retry later"
                case .operators: "needs an operator"
                }
            #expect(row[1] == "\(entry.status)" && row[2] == entry.meaning, "\(code)")
            let effect = entry.remains == .nothing ? "none" : "unknown"
            #expect(row[3] == effect && row[4] == advice, "\(code)")
        }
    }

    @Test func `advises retrying the same request whenever its outcome is unknown`() {
        for code in ErrorCode.allCases where code.entry.remains == .unknown {
            // Otherwise a client would abandon a write that may have been applied.
            #expect(code.entry.again == .same)
        }
    }
}
