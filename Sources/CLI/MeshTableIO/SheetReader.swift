// SPDX-License-Identifier: Apache-2.0

import MeshTable

/// Streams the rows of one worksheet. A formula gives the result that was saved with it.
final class SheetReader: RowReader {
    private let workbook: Workbook
    private let events: XMLEvents
    private let trims: Bool
    private let warnings: Warnings
    private var line = 0

    init(_ sheet: Workbook.Sheet, of workbook: Workbook, trims: Bool, warnings: Warnings) throws {
        self.workbook = workbook
        self.trims = trims
        self.warnings = warnings
        events = try XMLEvents(sheet.path, in: workbook.archive)
    }

    func read(into row: inout Row) throws -> Bool {
        while let event = try events.next() {
            switch event {
            case .start("row", let attributes):
                let number = attributes["r"].flatMap { Int32($0) }.map(Int.init) ?? line + 1
                guard number > line else { throw corrupt("its rows are out of order") }
                line = number
                row.reset(line: line)
                if ["1", "true"].contains(attributes["hidden"]) {
                    warnings.add("a hidden row was read like any other", line: line)
                }
            case .start("c", let attributes): try readCell(attributes, into: &row)
            case .start("mergeCell", _):
                warnings.add(
                    "the sheet has merged cells; only the first cell of each has the value")
            case .end("row"): return true
            default: break
            }
        }
        return false
    }

    private func readCell(_ attributes: XMLEvents.Attributes, into row: inout Row) throws {
        let reference = attributes["r"] ?? ""
        let column = CellText.column(of: reference) ?? row.count
        guard column >= row.count else { throw corrupt("its cells are out of order") }
        var (stored, hasFormula): (Bytes?, Bool) = (nil, false)
        cell: while let event = try events.next() {
            switch event {
            case .start("v", _): stored = try events.text()[...]
            case .start("is", _): stored = try events.text(of: "t")[...]
            case .start("f", _): hasFormula = true
            case .end("c"): break cell
            default: break
            }
        }
        let type = attributes["t"] ?? "n"
        if hasFormula, stored?.isEmpty != false, type != "str" || stored == nil {
            throw TableError(
                "the formula in cell \(reference) has no saved result; open the workbook in a spreadsheet program and save it again",
                line: line)
        }
        while row.count < column { try row.append([]) }
        guard let stored, !stored.isEmpty else { return try row.append([]) }
        guard type == "n" else { return try row.append(try text(stored, type: type)) }
        let style = attributes["s"].flatMap { Int($0) } ?? 0
        let format = workbook.formats.indices.contains(style) ? workbook.formats[style] : .number
        guard let value = format.text(of: stored.trimmed, uses1904: workbook.uses1904) else {
            throw corrupt("\(stored.quoted) in cell \(reference) is not a number")
        }
        try row.append(Bytes(value.text.utf8), isNumber: value.isNumber)
    }

    private func text(_ stored: Bytes, type: String) throws -> Bytes {
        var text = stored
        switch type {
        case "b": return Bytes((["1", "true"].contains(stored.string) ? "true" : "false").utf8)
        case "d": return stored.string.hasSuffix("T00:00:00") ? stored.dropLast(9) : stored
        case "e": warnings.add("a cell holds the spreadsheet error \(stored.quoted)", line: line)
        case "s":
            guard let index = Int(stored.string), let shared = try workbook.strings.text(at: index)
            else { throw corrupt("a cell refers to a missing text") }
            text = shared
        default: break
        }
        guard trims, text.trimmed.count < text.count else { return text }
        warnings.add(Warnings.trimmed, line: line)
        return text.trimmed
    }

    private func corrupt(_ reason: String) -> TableError {
        TableError("the sheet is corrupt: \(reason)", line: line)
    }
}
