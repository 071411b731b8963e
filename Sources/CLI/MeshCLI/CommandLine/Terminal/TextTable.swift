// SPDX-License-Identifier: Apache-2.0

import MeshCore

/// Lays out every table that `meshctl` prints.
struct TextTable {
    private struct Column {
        let title: String
        let cells: [String]
        var width: Int
        var styles: [Terminal.Style] = []

        func style(ofRow row: Int) -> Terminal.Style? { row < styles.count ? styles[row] : nil }
    }

    private static let gap: String = "  "
    /// No column is narrowed below this, so numbers, times and short IDs stay intact.
    private static let narrowest: Int = 20

    private var columns: [Column]
    private let rows: Range<Int>
    private let showsHeader: Bool

    init(_ header: [String], _ rows: [[String]], showsHeader: Bool = true) {
        self.rows = rows.indices
        self.showsHeader = showsHeader
        columns = header.enumerated().map { index, title in
            let cells: [String] = rows.map { index < $0.count ? $0[index].visible : "" }
            let width: Int = cells.reduce(showsHeader ? title.visible.displayWidth : 0) {
                max($0, $1.displayWidth)
            }
            return Column(title: title.visible, cells: cells, width: width)
        }
    }

    /// Gives each row's cell in one column its own style.
    mutating func style(_ title: String, _ styles: [Terminal.Style]) {
        if let index = columns.firstIndex(where: { $0.title == title }) {
            columns[index].styles = styles
        }
    }

    /// Fits the terminal and omits nothing: the last column wraps, or each row becomes a paragraph.
    func completeLines(on terminal: Terminal) -> [String] {
        if Self.leastWidth(of: columns) <= terminal.width { return grid(columns, on: terminal) }
        return rows.flatMap { paragraph(ofRow: $0, on: terminal) }
    }

    /// Fits the terminal by hiding columns and shortening cells, and says so in a last line.
    ///
    /// - Parameter optional: the titles of the columns to hide first, in that order.
    func compactLines(on terminal: Terminal, optional: [String]) -> [String] {
        var shown: [Column] = columns
        var hidden: [String] = []
        let blank: [Column] = shown.dropFirst().filter { $0.cells.allSatisfy(["", "-"].contains) }
        for title in blank.reversed().map(\.title) + optional
        where Self.leastWidth(of: shown) > terminal.width {
            guard let index = shown.lastIndex(where: { $0.title == title }) else { continue }
            hidden.append(shown.remove(at: index).title)
        }
        while Self.leastWidth(of: shown, limit: Self.narrowest) > terminal.width {
            hidden.append(shown.removeLast().title)
        }
        var limit: Int = min(terminal.width, shown.map(\.width).max() ?? 0)
        while Self.leastWidth(of: shown, limit: limit) > terminal.width { limit -= 1 }
        let narrowed: [Int] = shown.indices.dropLast().filter { shown[$0].width > limit }
        for index in narrowed {
            // Two different names must never look the same.
            let cells: Set<String> = Set(shown[index].cells)
            guard Set(cells.map { $0.shortened(to: limit) }).count == cells.count else {
                return completeLines(on: terminal)
            }
            shown[index].width = limit
        }
        hidden.removeAll(where: blank.map(\.title).contains)
        let omitted: [String] =
            (narrowed.isEmpty ? [] : ["the full text"])
            + (hidden.isEmpty ? [] : [Console.count(hidden.count, "more column")])
        guard !omitted.isEmpty, !rows.isEmpty else { return grid(shown, on: terminal) }
        let note: String = "(-o wide shows \(omitted.joined(separator: " and ")))"
        return grid(shown, on: terminal)
            + note.wrapped(to: terminal.width).map { terminal.styled($0, .faint) }
    }

    /// The width of a grid whose last column wraps and whose others are at most `limit` wide.
    private static func leastWidth(of columns: [Column], limit: Int = .max) -> Int {
        columns.dropLast().reduce(min(columns.last?.width ?? 0, narrowest)) {
            $0 + min($1.width, limit) + gap.count
        }
    }

    private func grid(_ columns: [Column], on terminal: Terminal) -> [String] {
        guard let last = columns.last else { return [] }
        let indent: Int = columns.dropLast().reduce(0) { $0 + $1.width + Self.gap.count }
        func lines(_ cell: (Column) -> (text: String, style: Terminal.Style?)) -> [String] {
            var start: String = ""
            for column in columns.dropLast() {
                let text: String = cell(column).text.shortened(to: column.width)
                start += terminal.styled(text, cell(column).style)
                start += Self.spaces(column.width - text.displayWidth) + Self.gap
            }
            return cell(last).text.wrapped(to: terminal.width - indent).enumerated().map {
                ($0 == 0 ? start : Self.spaces(indent)) + terminal.styled($1, cell(last).style)
            }
        }
        let header: [String] = showsHeader ? lines { ($0.title, .bold) } : []
        return header + rows.flatMap { row in lines { ($0.cells[row], $0.style(ofRow: row)) } }
    }

    private func paragraph(ofRow row: Int, on terminal: Terminal) -> [String] {
        var lines: [String] = []
        var free: Int = 0
        for column in columns where !column.cells[row].isEmpty {
            let label: String = column.title.isEmpty ? "" : column.title + " "
            let style: Terminal.Style? = lines.isEmpty ? .bold : column.style(ofRow: row)
            for part in (label + column.cells[row]).wrapped(to: terminal.width - Self.gap.count) {
                let title: String = part.hasPrefix(label) ? label : ""
                let lead: String = lines.isEmpty ? "" : Self.gap
                if lead.count + part.displayWidth > free || lines.isEmpty {
                    lines.append("")
                    free = terminal.width
                }
                let value: String = terminal.styled(String(part.dropFirst(title.count)), style)
                lines[lines.count - 1] += lead + terminal.styled(title, .faint) + value
                free -= lead.count + part.displayWidth
            }
        }
        return row == rows.last ? lines : lines + [""]
    }

    private static func spaces(_ count: Int) -> String {
        String(repeating: " ", count: max(0, count))
    }
}
