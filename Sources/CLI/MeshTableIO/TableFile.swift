// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
package import MeshTable

/// A file or pipe with a table or JSON objects in it, whose format has been recognised.
package final class TableFile {
    private enum Content {
        case text(ByteInput)
        case workbook(Workbook)
    }

    package let file: InputFile
    package private(set) var isCompressed = false
    package private(set) var isJSON = false
    /// Nil for a workbook.
    package private(set) var encoding: String?
    /// What the named encoding may garble. It is known once the text has been read to its end.
    package private(set) var risks: [String] = []

    private let options: TableOptions
    private let fileExtension: String
    private let content: Content

    /// - Parameter path: `-` for standard input.
    package init(_ path: String, options: TableOptions) throws {
        let file = try InputFile.open(path)
        var input: ByteInput = file.stream
        var format = try FileFormat(of: input())
        if format == .gzip {
            input = { try GzipStream(file.stream()).read }
            format = try FileFormat(of: input())
            isCompressed = true
        }
        switch format {
        case .text: content = .text(input)
        case .zip where !isCompressed: content = .workbook(try Workbook(ZipArchive(file)))
        case .zip, .gzip: throw TableError("this is an archive inside a gzip file; unpack it first")
        case .unsupported(let name): throw FileFormat.unsupportedError(of: name)
        }
        self.file = file
        self.options = options
        fileExtension =
            path.lowercased().split(separator: ".").dropFirst().last { $0 != "gz" }.map(String.init)
            ?? ""
        guard format == .text else { return }
        guard options.sheet == nil else { throw TableError("--sheet applies only to xlsx files") }
        isJSON = try TextSyntax(of: text, fileExtension: fileExtension) == .json
    }

    /// Opens a text file as UTF-8.
    package func text() throws -> ByteStream {
        guard case .text(let input) = content else { throw TableError("the file is not text") }
        let decoder = try TextDecoder(input(), encoding: options.encoding)
        encoding = decoder.encoding
        return { [self] in
            let text: [UInt8] = try decoder.read()
            if decoder.isAmbiguous {
                risks = [
                    "the file is also valid UTF-8, and if it is that, \(decoder.encoding) garbles its letters; then omit --encoding"
                ]
            }
            return text
        }
    }

    /// Finds the table whose header names the `required` columns.
    package func table(required: [String], purpose: String = "", warnings: Warnings) throws -> Table
    {
        guard case .workbook(let workbook) = content else {
            let candidates = TableCandidate.delimited(
                text, fileExtension: fileExtension, options: options)
            return try Table.detect(among: candidates, required: required, purpose: purpose)
        }
        let names = Header.list(workbook.sheets.map(\.name))
        let sheets = workbook.sheets.filter { sheet in
            options.sheet.map { $0.lowercased() == sheet.name.lowercased() } ?? !sheet.isHidden
        }
        guard !sheets.isEmpty else {
            throw TableError(
                "no sheet '\(options.sheet ?? "")' for --sheet; the sheets are \(names)")
        }
        let candidates = sheets.map { [options] sheet in
            TableCandidate(.sheet(sheet.name), options: options) {
                try SheetReader(sheet, of: workbook, trims: options.trims, warnings: $0)
            }
        }
        let table = try Table.detect(among: candidates, required: required, purpose: purpose)
        if options.sheet == nil, workbook.sheets.count > 1, case .sheet(let name) = table.origin {
            warnings.add("only the sheet '\(name)' is read; choose with --sheet from \(names)")
        }
        return table
    }
}
