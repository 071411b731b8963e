// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshTable
import MeshTableIO

extension Quoting: ExpressibleByArgument {}
extension SummaryRows: ExpressibleByArgument {}

/// The flags that override what the table reader detects.
struct TableFlags: ParsableArguments {
    @Option(help: "The field separator: one character, or 'tab'. Default: detected.")
    var separator: String?
    @Option(
        help:
            "The encoding of a text without a byte-order mark, such as windows-1252, windows-1250, shift_jis or utf16le. Default: UTF-8."
    )
    var encoding: String?
    @Option(help: "The sheet of a workbook. Default: the first that has the required columns.")
    var sheet: String?
    @Option(help: "How quotes are read: leniently, as in RFC 4180, or as text.")
    var quotes = Quoting.auto
    @Flag(help: "Keep the spaces around values that are not quoted.") var keepPadding = false
    @Option(help: "Totals and notes among the data: skip the certain ones, keep all, or skip all.")
    var summaryRows: SummaryRows = .auto
    @Flag(help: "Read the missing last fields of a short row as empty.") var padRows: Bool = false
    @Flag(help: "Read repeated column names as NAME, NAME_2, NAME_3 and so on.")
    var numberColumns: Bool = false

    func validate() throws { _ = try options() }

    func options() throws -> TableOptions {
        var options = TableOptions()
        (options.encoding, options.sheet) = (encoding, sheet)
        (options.quoting, options.trims) = (quotes, !keepPadding)
        options.summaryRows = summaryRows
        (options.padsRows, options.numbersColumns) = (padRows, numberColumns)
        if let encoding, TextDecoder.canonicalName(of: encoding) == nil {
            throw ValidationError(
                "--encoding must be a name such as windows-1252 or shift_jis, not '\(encoding)'")
        }
        guard let separator else { return options }
        let bytes = ["tab", "\\t"].contains(separator) ? [9] : Array(separator.utf8)
        guard bytes.count == 1, !"\n\r\"".utf8.contains(bytes[0]) else {
            throw ValidationError(
                "--separator must be 'tab' or one ASCII character other than a quote or a line break"
            )
        }
        options.separator = bytes[0]
        return options
    }
}

/// The flags that give columns a type.
struct TypeFlags: ParsableArguments {
    @Flag(help: "Store numbers, booleans and dates as such. Codes such as 00417 stay text.")
    var types = false
    @Option(help: "The decimal mark, '.' or ','. Implies --types. Default: detected.")
    var decimal: String?
    @Option(
        help:
            "The order of dates, such as DD.MM.YYYY or MM/DD/YY. Implies --types. Default: detected."
    )
    var dateFormat: String?
    @Option(
        help: ArgumentHelp(
            "Declare a column as text, code (text without a leading apostrophe), number, boolean or date. Repeatable.",
            valueName: "name:type"))
    var column: [String] = []

    func validate() throws { _ = try options() }

    func options() throws -> TypeOptions {
        var options = TypeOptions()
        options.infers = types || decimal != nil || dateFormat != nil
        if let decimal {
            options.decimal = DecimalMark(
                rawValue: ["point": ".", "comma": ","][decimal] ?? decimal)
            guard options.decimal != nil else {
                throw ValidationError("--decimal must be '.' or ','")
            }
        }
        if let dateFormat {
            options.dateOrder = DateOrder(pattern: dateFormat)
            guard options.dateOrder != nil else {
                throw ValidationError(
                    "--date-format must be like DD.MM.YYYY, MM/DD/YYYY or YYYY-MM-DD")
            }
        }
        options.declared = try column.map { text in
            guard let colon = text.lastIndex(of: ":"),
                let kind = ColumnKind(rawValue: String(text[colon...].dropFirst()))
            else {
                throw ValidationError(
                    "--column must be NAME:text, NAME:code, NAME:number, NAME:boolean or NAME:date, not '\(text)'"
                )
            }
            return (String(text[..<colon]), kind)
        }
        return options
    }
}

/// Puts an input's name and line in front of a message.
struct InputName {
    let path: String

    func callAsFunction(_ message: String, line: Int? = nil) -> String {
        "\(path == "-" ? "standard input" : path)\(line.map { ":\($0)" } ?? ""): \(message)"
    }

    /// Gives a reader's error the input's name, and returns others unchanged.
    func locating(_ error: any Error) -> any Error {
        (error as? TableError).map { Failure(self($0.message, line: $0.line)) } ?? error
    }

    func report(_ warnings: Warnings) {
        for (line, message, count) in warnings.all {
            let more = count > 1 && line != nil ? " (and \(count - 1) more like it)" : ""
            Console.warn(self(message + more, line: line))
        }
    }
}
