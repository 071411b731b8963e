// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import MeshBasics
import MeshClient
import MeshCore
import MeshProcess
import Synchronization

/// How a command prints.
struct Output: ParsableArguments {
    enum Format: String, ExpressibleByArgument, CaseIterable {
        case table, wide, json, ndjson, name
    }

    var isTable: Bool { output == .table || output == .wide }

    @Option(name: [.short, .customLong("output")], help: "The output format.")
    var output = Format.table
    @Flag(help: "Omit the table header.") var noHeaders = false
    @Flag(help: "Refresh every two seconds until interrupted.") var watch = false

    /// Prints once, or again and again.
    func show(_ body: () async throws -> ExitCode) async throws {
        while true {
            let code = try await body()
            guard watch else {
                if code != .success { throw code }
                return
            }
            try await Task.sleep(for: .seconds(2))
            if Console.isTerminal { Console.clear() }
        }
    }
}

/// Text on a terminal or into a pipe.
enum Console {
    static var isTerminal: Bool { isatty(STDOUT_FILENO) == 1 }
    static var isErrorTerminal: Bool { isatty(STDERR_FILENO) == 1 }
    /// Whether somebody can answer a prompt.
    static var isInteractive: Bool { isatty(STDIN_FILENO) == 1 }

    private static let notices: Mutex<Set<String>> = Mutex([])

    /// Gives bytes to whoever reads them; ends where nobody does, as `head` after its lines.
    private static func put(_ bytes: some Sequence<UInt8>) {
        let fault = StandardStream.output.write(bytes)
        if fault == 0 { return }
        if fault == EPIPE { Glibc.exit(128 + SIGPIPE) }
        complain("cannot write to standard output: \(String(cString: strerror(fault)))")
        Glibc.exit(1)
    }

    /// Prints one line: the only way to standard output for text that others may have written.
    static func line(_ text: String = "") {
        put((text.visible + "\n").utf8)
    }

    static func complain(_ text: String) {
        let lines = text.split(separator: "\n", omittingEmptySubsequences: false).map(\.visible)
        let whole = "meshctl: \(lines.joined(separator: "\n  "))\n"
        StandardStream.errors.write(whole.utf8)
    }

    /// Prints a notice about the chosen server or keys once, however often they are looked up.
    static func notice(_ text: String) {
        if notices.withLock({ $0.insert(text).inserted }) { complain(text) }
    }

    /// Gives bytes as they are to a program, and as visible text to a terminal.
    static func write(_ bytes: some Collection<UInt8>) {
        guard isTerminal else { return put(bytes) }
        let text = String(decoding: bytes, as: UTF8.self)
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
            .map(\.visible)
        put(lines.joined(separator: "\n").utf8)
    }

    /// Draws two rows of pixels per line, black on white whatever the terminal's theme.
    static func bitmap(_ rows: [[Bool]]) {
        for top in stride(from: 0, to: rows.count, by: 2) {
            let below: [Bool] = top + 1 < rows.count ? rows[top + 1] : rows[top].map { _ in false }
            let cells: [Character] = zip(rows[top], below).map { upper, lower -> Character in
                if upper { lower ? "█" : "▀" } else { lower ? "▄" : " " }
            }
            put("\u{1B}[38;5;16;48;5;231m\(String(cells))\u{1B}[0m\n".utf8)
        }
    }

    /// Empties the screen.
    static func clear() { put("\u{1B}[2J\u{1B}[H".utf8) }

    static func json(_ value: some Encodable) throws {
        let text = String(decoding: try MeshJSON.encode(value), as: UTF8.self)
        put((text.visibleJSON + "\n").utf8)
    }

    /// Aligned columns without boxes, header first.
    static func table(_ header: [String], _ rows: [[String]], noHeaders: Bool) {
        let all = ((noHeaders ? [] : [header]) + rows).map { $0.map(\.visible) }
        var widths = [Int](repeating: 0, count: header.count)
        for row in all {
            for (column, cell) in row.enumerated() {
                widths[column] = max(widths[column], cell.count)
            }
        }
        for row in all {
            let cells = row.enumerated().map { column, cell in
                column == row.count - 1
                    ? cell : cell + String(repeating: " ", count: widths[column] - cell.count)
            }
            line(cells.joined(separator: "  "))
        }
    }

    /// The sum of numbers that a server says, as far as it can be told.
    static func sum(_ numbers: [UInt64]) -> UInt64 {
        numbers.reduce(0) { sum, one in
            let (value, isOver) = sum.addingReportingOverflow(one)
            return isOver ? .max : value
        }
    }

    /// A number with a noun that has a regular plural.
    static func count(_ number: Int, _ noun: String) -> String {
        "\(number) \(noun)\(number == 1 ? "" : "s")"
    }

    /// Seconds as people say them.
    static func age(_ seconds: Double?) -> String {
        guard let told = seconds, told.isFinite else { return "-" }
        // A server may say any number.
        let seconds = min(max(told, 0), 1e12)
        if seconds < 1 { return "\(Int(seconds * 1000))ms" }
        if seconds < 120 { return "\(Int(seconds))s" }
        if seconds < 7200 { return "\(Int(seconds / 60))m" }
        return seconds < 172_800 ? "\(Int(seconds / 3600))h" : "\(Int(seconds / 86_400))d"
    }

    /// A difference between clocks, with its sign.
    static func offset(_ seconds: Double?) -> String {
        guard let seconds else { return "-" }
        return (seconds < 0 ? "-" : "+") + age(abs(seconds))
    }

    /// A moment by this machine's clock.
    static func date(_ milliseconds: UInt64) -> String {
        let date = Date(timeIntervalSince1970: Double(milliseconds) / 1000)
        return date.formatted(.iso8601.year().month().day().time(includingFractionalSeconds: false))
    }

    /// Bytes as people say them.
    static func size(_ bytes: some BinaryInteger) -> String {
        let units = ["B", "KiB", "MiB", "GiB", "TiB"]
        var value = Double(bytes)
        var unit = 0
        while value >= 1024, unit < units.count - 1 {
            value /= 1024
            unit += 1
        }
        return unit == 0 ? "\(bytes) B" : "\(value.fixed(places: 1)) \(units[unit])"
    }
}
