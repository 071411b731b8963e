// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshSetup
import MeshTable
import MeshTableIO

/// Parses the input of `ticket batch`: a table with one row for each server.
struct TicketTable {
    private static let required = ["site", "node"]
    private static let optional = ["central", "approval", "groups", "seeds"]
    private static let rowCountMax = 100_000

    private let warnings: Warnings
    private var orders: [TicketOrder] = []
    private var lines: [String: Int] = [:]

    /// Reads and checks all rows before any ticket is created.
    static func orders(in path: String, options: TableOptions, isDryRun: Bool) throws
        -> [TicketOrder]
    {
        var table = TicketTable(warnings: Warnings())
        let name = InputName(path: path)
        defer { name.report(table.warnings) }
        do {
            let input = try TableFile(path, options: options)
            try input.isJSON ? table.readObjects(input) : table.readRows(input)
            try Consent.require(input.risks.map { name($0) }, isDryRun: isDryRun)
        } catch { throw name.locating(error) }
        guard !table.orders.isEmpty else { throw Failure(name("the table lists no server")) }
        return table.orders
    }

    static func show(_ orders: [TicketOrder]) {
        let rows = orders.map { order in
            [order.site, order.node]
                + [order.isCentral, order.needsApproval].map { $0 ? "yes" : "no" }
                + [order.groups, order.seeds].map { $0.isEmpty ? "-" : $0.joined(separator: " ") }
        }
        Console.table((required + optional).map { $0.uppercased() }, rows, noHeaders: false)
    }

    private mutating func readRows(_ input: TableFile) throws {
        let table = try input.table(required: Self.required, warnings: warnings)
        let columns = table.header.columns
        let names = try checked(columns.map(\.name), line: table.header.row.line)
        let rows = try table.rows(warnings: warnings)
        var row = Row()
        while try rows.read(into: &row) {
            try add(zip(names, columns.map { row[$0.index].trimmed.string }), line: row.line)
        }
    }

    private mutating func readObjects(_ input: TableFile) throws {
        let objects = JSONObjectReader(try input.text())
        while let object = try objects.next() {
            let values = object.members.map { name, json in
                object.string(name)
                    ?? (try? JSONDecoder().decode([String].self, from: Data(json)))?.joined(
                        separator: " ")
                    ?? (json.elementsEqual("null".utf8) ? "" : json[...].string)
            }
            try add(
                zip(try checked(object.members.map(\.name), line: object.line), values),
                line: object.line)
        }
    }

    /// Returns the titles in lower case. An unknown title that resembles a missing column is
    /// refused, because ignoring a misspelt `seeds`, say, would create tickets without seeds.
    private func checked(_ titles: [String], line: Int) throws -> [String] {
        let (names, known) = (titles.map { $0.lowercased() }, Self.required + Self.optional)
        if let twice = known.first(where: { name in names.count { $0 == name } > 1 }) {
            throw TableError("duplicate column '\(twice)'", line: line)
        }
        for (title, name) in zip(titles, names) where !known.contains(name) {
            if let meant = Self.optional.first(where: {
                !names.contains($0) && Self.resembles(name, $0)
            }) {
                throw TableError(
                    "unknown column '\(title)'; rename it to '\(meant)', or to something unlike that to have it ignored",
                    line: line)
            }
            warnings.add(
                "the column '\(title)' is ignored; the columns in use are \(Header.list(known))")
        }
        return names
    }

    /// Whether `name` contains the stem of `column` ("seed", "appro") or is a close misspelling.
    private static func resembles(_ name: String, _ column: String) -> Bool {
        name.contains(column.prefix(column.count > 6 ? 5 : column.count - 1))
            || (name.count < 12 && name.difference(from: column).count <= column.count / 3)
    }

    private mutating func add(_ cells: some Sequence<(String, String)>, line: Int) throws {
        let row = Dictionary(cells) { first, _ in first }
        func words(_ column: String) -> [String] {
            (row[column] ?? "").split { $0.isWhitespace || $0 == "," || $0 == ";" }.map(String.init)
        }
        func isYes(_ column: String) throws -> Bool {
            guard let text = row[column], !text.isEmpty else { return false }
            if let flag = ColumnType.boolean(Bytes(text.utf8)) { return flag }
            throw TableError(
                "expected yes or no, not '\(text)', in the column \(column)", line: line)
        }
        let order = TicketOrder(
            site: row["site"] ?? "", node: row["node"] ?? "", isCentral: try isYes("central"),
            groups: words("groups"), seeds: words("seeds"), needsApproval: try isYes("approval"))
        if let fault = order.problem { throw TableError("\(fault)", line: line) }
        do { _ = try SeedsCommand.addresses(order.seeds) } catch {
            throw TableError("\(Failure.message(of: error))", line: line)
        }
        let name = "\(order.site)/\(order.node)"
        if let first = lines.updateValue(line, forKey: name) {
            throw TableError("\(name) is already listed on line \(first)", line: line)
        }
        guard orders.count < Self.rowCountMax else {
            throw TableError("the table has more than \(Self.rowCountMax) rows", line: line)
        }
        orders.append(order)
    }
}
