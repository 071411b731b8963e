// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshBasics
import MeshClient
import MeshCore
import MeshProcess
import Synchronization

/// Formats and prints all output, for a terminal or a pipe.
enum Console {
    static var isTerminal: Bool { isatty(STDOUT_FILENO) == 1 }
    static var isErrorTerminal: Bool { isatty(STDERR_FILENO) == 1 }
    /// Whether somebody can answer a prompt.
    static var isInteractive: Bool { isatty(STDIN_FILENO) == 1 }

    private static let notices: Mutex<Set<String>> = Mutex([])
    /// The clear-screen sequence that `--watch` has deferred until the next output.
    private static let frameStart: Mutex<String?> = Mutex(nil)

    /// Whether standard output and standard error lead to the same terminal, pipe or file.
    static var areStreamsMerged: Bool {
        var output: stat = stat()
        var errors: stat = stat()
        return fstat(STDOUT_FILENO, &output) == 0 && fstat(STDERR_FILENO, &errors) == 0
            && output.st_dev == errors.st_dev && output.st_ino == errors.st_ino
    }

    /// Writes to standard output. Exits silently if the reader has closed the pipe.
    private static func put(_ bytes: some Sequence<UInt8>) {
        flushFrameStart()
        let errorNumber = StandardStream.output.write(bytes)
        if errorNumber == 0 { return }
        if errorNumber == EPIPE { Glibc.exit(128 + SIGPIPE) }
        report("cannot write to standard output: \(String(cString: strerror(errorNumber)))")
        Glibc.exit(1)
    }

    /// Prints lines that the caller has already escaped, and that may contain ANSI styles.
    static func put(lines: [String]) {
        for line in lines { put((line + "\n").utf8) }
    }

    /// Prints one line with its control characters escaped, because the text may be untrusted.
    static func line(_ text: String = "") {
        put((text.visible + "\n").utf8)
    }

    static func report(_ text: String) {
        let lines = text.split(separator: "\n", omittingEmptySubsequences: false).map(\.visible)
        let message = "meshctl: \(lines.joined(separator: "\n  "))\n"
        StandardStream.errors.write(message.utf8)
    }

    /// Prints what may be a mistake, but loses nothing. What does is a risk, and needs `Consent`.
    static func warn(_ text: String) { report("warning: \(text)") }

    /// Prints a notice about the chosen server or keys once, however often they are looked up.
    static func notice(_ text: String) {
        if notices.withLock({ $0.insert(text).inserted }) { report(text) }
    }

    /// Writes bytes unchanged to a pipe, and with control characters escaped to a terminal.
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

    /// Clears the screen at the next output, so that it is not blank while a slow server responds.
    static func beginFrame() {
        guard isTerminal else { return }
        frameStart.withLock { $0 = Terminal.current.supportsEscapes ? "\u{1B}[H\u{1B}[J" : "\n" }
    }

    static func flushFrameStart() {
        if let start = frameStart.withLock({ $0.take() }) { put(start.utf8) }
    }

    static func json(_ value: some Encodable) throws {
        let text = String(decoding: try MeshJSON.encode(value), as: UTF8.self)
        put((text.visibleJSON + "\n").utf8)
    }

    /// Prints lines of JSON whose only ASCII control characters are the line feeds.
    static func json(lines: [UInt8]) {
        var text = String(decoding: lines, as: UTF8.self).visibleJSON
        text.withUTF8 { put($0) }
    }

    /// Prints a table of which nothing may be left out. Commands with `-o` use `Output.table`.
    static func table(_ header: [String], _ rows: [[String]], noHeaders: Bool) {
        let table = TextTable(header, rows, showsHeader: !noHeaders)
        put(lines: table.completeLines(on: .current))
    }

    /// Prints each problem after a `!`, below an empty line.
    static func problems(_ lines: [String], issues: [IssueView]? = nil) {
        if lines.isEmpty { return }
        put(lines: [""] + ProblemList(lines, issues: issues ?? []).lines(on: .current))
    }

    /// Prints a text, and breaks it between words if it is wider than the terminal.
    static func paragraph(_ text: String) {
        let lines: [String] = ProblemList.wrap(advice: text.visible, to: Terminal.current.width - 2)
        put(lines: lines.prefix(1) + lines.dropFirst().map { "  " + $0 })
    }

    /// Saturates instead of trapping, because the numbers come from an untrusted server.
    static func saturatingSum(_ numbers: [UInt64]) -> UInt64 {
        numbers.reduce(0) { (sum: UInt64, number: UInt64) in sum.saturatingAdd(number) }
    }

    /// A number with a noun that has a regular plural.
    static func count(_ number: Int, _ noun: String) -> String {
        "\(number) \(noun)\(number == 1 ? "" : "s")"
    }

    /// Joins the first `limit` names, and says how many of `total` it leaves out.
    static func abbreviated(_ names: [String], to limit: Int = 10, of total: Int? = nil) -> String {
        let shown: ArraySlice<String> = names.prefix(limit)
        let count: Int = total ?? names.count
        return shown.joined(separator: ", ")
            + (count > shown.count ? " and \(count - shown.count) more" : "")
    }

    /// Formats a duration, such as `90s` or `3h`.
    static func age(_ seconds: Double?) -> String {
        guard let reported = seconds, reported.isFinite else { return "-" }
        // The value comes from a server, and must not overflow `Int`.
        let seconds = min(max(reported, 0), 1e12)
        if seconds < 1 { return "\(Int(seconds * 1000))ms" }
        if seconds < 120 { return "\(Int(seconds))s" }
        if seconds < 7200 { return "\(Int(seconds / 60))m" }
        return seconds < 172_800 ? "\(Int(seconds / 3600))h" : "\(Int(seconds / 86_400))d"
    }

    static func offset(_ seconds: Double?) -> String {
        guard let seconds else { return "-" }
        return (seconds < 0 ? "-" : "+") + age(abs(seconds))
    }

    /// Formats a Unix time as ISO 8601, in UTC.
    static func date(_ milliseconds: UInt64) -> String {
        let date = Date(timeIntervalSince1970: Double(milliseconds) / 1000)
        return date.formatted(.iso8601.year().month().day().time(includingFractionalSeconds: false))
    }

    /// Formats a byte count, such as `1.5 MiB`.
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
