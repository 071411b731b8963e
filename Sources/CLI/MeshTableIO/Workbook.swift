// SPDX-License-Identifier: Apache-2.0

import MeshTable

/// The sheets, number formats and shared strings of an xlsx file (ECMA-376).
final class Workbook {
    struct Sheet {
        let name: String
        let isHidden: Bool
        let path: String
    }

    private typealias Relationship = (id: String, type: String, path: String)

    private static let itemCountMax = 66_000
    private static let itemSizeMax = 8 << 20

    let archive: ZipArchive
    let strings: SharedStrings
    private(set) var sheets: [Sheet] = []
    private var formats: [CellFormat] = []
    private let general = CellFormat(builtIn: 0)
    private(set) var uses1904 = false
    private var needsCalculation = false
    private var trustByPath: [String: FormulaTrust] = [:]

    init(_ archive: ZipArchive) throws {
        let main = try Self.mainPart(of: archive)
        let parts = try Self.relationships(of: main, in: archive)
        func part(_ type: String) -> String? { parts.first { $0.type == type }?.path }
        self.archive = archive
        strings = try SharedStrings(
            try part("sharedStrings").map { try XMLEvents($0, in: archive) })
        let paths = Dictionary(parts.filter { $0.type == "worksheet" }.map { ($0.id, $0.path) }) {
            $1
        }
        try Self.forEach(of: ["workbookPr", "calcPr", "sheet"], in: XMLEvents(main, in: archive)) {
            element, item in
            if let flag = item.flag("date1904") { uses1904 = flag }
            if element == "calcPr" {
                needsCalculation =
                    item.flag("fullCalcOnLoad") == true || item.flag("calcCompleted") == false
                    || (item["calcMode"] == "manual" && item.flag("calcOnSave") == false)
            }
            guard element == "sheet", let path = paths[item["id"] ?? ""] else { return }
            let isHidden = item["state"] ?? "visible" != "visible"
            sheets.append(Sheet(name: item["name"] ?? "", isHidden: isHidden, path: path))
        }
        if let styles = part("styles") { try readFormats(XMLEvents(styles, in: archive)) }
        guard !sheets.isEmpty else { throw TableError("the workbook has no worksheet") }
    }

    func format(ofStyle style: Int) -> CellFormat {
        formats.indices.contains(style) ? formats[style] : general
    }

    /// Assesses a sheet's saved formula results. The first call reads the whole sheet, whose
    /// calculation flag comes after its rows.
    func formulaTrust(of sheet: Sheet) throws -> FormulaTrust {
        if let known = trustByPath[sheet.path] { return known }
        var trust = FormulaTrust(needsCalculation: needsCalculation)
        let events = try XMLEvents(sheet.path, in: archive)
        while let event = try events.next() {
            switch event {
            case .start("c", let attributes):
                let cell = try StoredCell(attributes, from: events)
                if cell.hasFormula { trust.add(result: cell.value) }
            case .start("sheetCalcPr", let attributes):
                if attributes.flag("fullCalcOnLoad") == true { trust.needsCalculation = true }
            default: break
            }
        }
        trustByPath[sheet.path] = trust
        return trust
    }

    private func readFormats(_ events: XMLEvents) throws {
        var (known, section) = ([Int: CellFormat](), "")
        let elements = ["numFmts", "cellStyleXfs", "cellXfs", "dxfs", "numFmt", "xf"]
        try Self.forEach(of: elements, in: events, countMax: 3 * Self.itemCountMax) {
            element, item in
            let id = item["numFmtId"].flatMap { Int($0) } ?? 0
            switch (section, element) {
            case ("numFmts", "numFmt"): known[id] = CellFormat(code: item["formatCode"] ?? "")
            case ("cellXfs", "xf"):
                let format = known[id] ?? CellFormat(builtIn: id)
                known[id] = format
                formats.append(format)
            case (_, "numFmt"), (_, "xf"): break
            default: section = element
            }
        }
    }

    /// Finds the workbook part, or names what else the archive is.
    private static func mainPart(of archive: ZipArchive) throws -> String {
        let others = [
            ("content.xml", "an OpenDocument file (ods or odt)"),
            ("xl/workbook.bin", "a binary Excel workbook (xlsb)"),
            ("word/document.xml", "a Word document"),
            ("ppt/presentation.xml", "a PowerPoint presentation"),
            ("Index/Document.iwa", "an Apple Numbers or Pages document"),
        ]
        if let other = others.first(where: { archive.contains($0.0) }) {
            throw FileFormat.unsupportedError(of: other.1)
        }
        guard archive.contains("_rels/.rels"),
            let main = try relationships(of: "", in: archive).first(where: {
                $0.type == "officeDocument"
            })
        else { throw TableError("this is a zip archive but not an xlsx workbook; unpack it first") }
        return main.path
    }

    private static func relationships(of part: String, in archive: ZipArchive) throws
        -> [Relationship]
    {
        var folder = part.split(separator: "/")
        let name = folder.popLast() ?? ""
        let events = try XMLEvents(
            (folder + ["_rels", "\(name).rels"]).joined(separator: "/"), in: archive)
        var all: [Relationship] = []
        try forEach(of: ["Relationship"], in: events) { _, item in
            let target = item["Target"] ?? ""
            var path = target.hasPrefix("/") || target.hasPrefix("\\") ? [] : folder
            for component in ZipArchive.components(of: target) where component != "." {
                if component == ".." { _ = path.popLast() } else { path.append(component) }
            }
            let type = String(item["Type"]?.split(separator: "/").last ?? "")
            all.append((item["Id"] ?? "", type, path.joined(separator: "/")))
        }
        return all
    }

    /// Visits the named XML elements, and limits their number and size to bound memory.
    private static func forEach(
        of elements: [String], in events: XMLEvents, countMax: Int = itemCountMax,
        _ visit: (String, XMLEvents.Attributes) -> Void
    ) throws {
        var (count, size) = (0, 0)
        while let event = try events.next() {
            guard case .start(let name, let item) = event, elements.contains(name) else { continue }
            count += 1
            size += ["name", "Id", "Type", "Target", "formatCode"].reduce(0) {
                $0 + (item[$1]?.utf8.count ?? 0)
            }
            guard count <= countMax, size <= itemSizeMax else {
                throw TableError("the workbook has too many sheets or styles; save it as CSV")
            }
            visit(name, item)
        }
    }
}
