// SPDX-License-Identifier: Apache-2.0

import MeshClient
import Testing

@testable import MeshCLI

/// Tests how `meshctl` fits tables, and the health issues below them, to a terminal's width. The
/// compact form may hide columns and shorten cells. The complete form must show all text.
@Suite struct `A table on a terminal` {
    private func terminal(_ width: Int) -> Terminal {
        Terminal(columns: width, environment: ["NO_COLOR": "1"])
    }

    @Test func `aligns wide and combining characters, and escapes control characters`() {
        let table = TextTable(["K", "V"], [["東京", "1"], ["e\u{301}", "2"], ["🍎", "\u{1B}"]])
        #expect(
            table.completeLines(on: terminal(80)) == [
                "K     V", "東京  1", "e\u{301}     2", "🍎    \\u{1b}",
            ])
    }

    @Test func `hides optional columns before it shortens a name`() {
        let table = TextTable(
            ["NAME", "ROLE", "N"], [["abcdefghijklmnopqrstuvwxyz", "edge", "1"]])
        #expect(
            table.compactLines(on: terminal(29), optional: ["ROLE"]).suffix(2) == [
                "abcdefghijklmnopqrstuvwxyz  1", "(-o wide shows 1 more column)",
            ])
        #expect(
            table.compactLines(on: terminal(24), optional: ["ROLE"])[1]
                == "abcdefghij…qrstuvwxyz  1")
    }

    @Test func `never makes two names look the same`() {
        let edge = String(repeating: "x", count: 50)
        let table = TextTable(
            ["NAME", "N"], [[edge + "1" + edge, "0"], [edge + "2" + edge, "0"]])
        let text: String = table.compactLines(on: terminal(80), optional: []).joined()
        #expect(text.contains("1") && text.contains("2"))
    }

    @Test(arguments: [20, 33, 80, 132], [0, 1, 2, 5, 12])
    func `fits any width, and loses nothing in its complete form`(width: Int, columns: Int) {
        // The cells have arbitrary lengths of 0 to 60 units. The character 語 is two columns wide.
        let rows: [[String]] = ["x", "語", "x x"].map { unit in
            (0..<columns).map { String(repeating: unit, count: ($0 * 37 + width) % 61) }
        }
        let table = TextTable((0..<columns).map { "C\($0)" }, rows)
        let complete: [String] = table.completeLines(on: terminal(width))
        for line in complete + table.compactLines(on: terminal(width), optional: ["C1"]) {
            #expect(line.count + line.count { $0 == "語" } <= width)
        }
        #expect(
            complete.joined().filter { "x語".contains($0) }
                == rows.joined().joined().filter { $0 != " " })
    }

    @Test func `states a shared remedy once`() {
        let issues: [IssueView] = [("s/a", "fix s/a"), ("s/b", "wait"), ("s/c", "fix s/c")].map {
            IssueView(code: "c", subject: $0, parameters: [:], message: "\($0) fails", advice: $1)
        }
        let list = ProblemList(issues.map(\.line) + ["plain"], issues: issues)
        #expect(
            list.lines(on: terminal(80)) == [
                "! s/a fails", "! s/c fails", "  → fix SERVER", "! s/b fails → wait", "! plain",
            ])
    }

    @Test func `wraps a suggested command so that it can be pasted into a shell`() {
        let lines: [String] = ProblemList.wrap(
            advice: "if so, run: meshctl replace york/b --out t", to: 26)
        #expect(lines == ["if so, run:", "  meshctl replace york/b \\", "  --out t"])
    }
}
