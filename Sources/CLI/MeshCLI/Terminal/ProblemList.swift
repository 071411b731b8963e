// SPDX-License-Identifier: Apache-2.0

import MeshClient
import MeshCore

/// The problems below a table, each with its remedy.
struct ProblemList {
    private let problems: [(message: String, advice: String?)]

    /// - Parameter issues: the structured form of those lines that have one. Old servers send none.
    init(_ lines: [String], issues: [IssueView]) {
        let byLine: [String: [IssueView]] = Dictionary(grouping: issues, by: \.line)
        problems = lines.map { line in
            let issue: IssueView? = byLine[line]?.first
            return ((issue?.message ?? line).visible, issue?.advice?.visible)
        }
    }

    func lines(on terminal: Terminal) -> [String] {
        let mark: String = terminal.styled("!", .warning)
        return problems.flatMap { message, advice -> [String] in
            let text: [String] = Self.wrap(message, advice: advice, to: terminal.width - 2)
            return text.enumerated().map { "\($0 == 0 ? mark : " ") \($1)" }
        }
    }

    private static func wrap(_ message: String, advice: String?, to width: Int) -> [String] {
        guard let advice else { return message.wrapped(to: width) }
        let line: String = "\(message) (\(advice))"
        if line.displayWidth <= width { return [line] }
        return message.wrapped(to: width) + wrap(advice: advice, to: width)
    }

    /// Keeps a final command fit for pasting: it gets its own lines, joined by backslashes.
    static func wrap(advice: String, to width: Int) -> [String] {
        guard advice.displayWidth > width, !advice.hasSuffix(")"),
            let marker = advice.firstRange(of: "run: ")
        else { return advice.wrapped(to: width) }
        var command: [String] = []
        for word in advice[marker.upperBound...].split(separator: " ") {
            if let last = command.last, "\(last) \(word) \\".displayWidth <= width {
                command[command.count - 1] += " \(word)"
            } else {
                command.append("  \(word)")
            }
        }
        let continued: [String] = command.dropLast().map { $0 + " \\" } + command.suffix(1)
        return "\(advice[..<marker.lowerBound])run:".wrapped(to: width) + continued
    }
}
