// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics
internal import MeshCore

/// Some rows of one table of a store in PostgreSQL, as a file of a backup holds them.
///
/// `Documentation/Internals/BackupFormat.md` specifies the format.
package struct TablePart: Sendable {
    private static let namePrefix: String = "table-"
    private static let columnsMax: Int = 64
    private static let byteCountMax: Int = 1 << 30

    package let table: String
    package let columns: [String]
    /// Each row has one cell per column, in PostgreSQL's binary format; nil is NULL.
    package var rows: [[[UInt8]?]] = []

    package init(table: String, columns: [String]) { (self.table, self.columns) = (table, columns) }

    private init(decoding bytes: [UInt8]) throws {
        var reader = WireReader(bytes)
        table = String(decoding: try reader.short(), as: UTF8.self)
        columns = try (0..<reader.count("columns", limit: Self.columnsMax)).map { _ in
            String(decoding: try reader.short(), as: UTF8.self)
        }
        guard !columns.isEmpty else { throw StoreError.unusable("it has no columns") }
        while reader.left > 0 {
            let row: [[UInt8]?] = try columns.map { _ in
                let size: Int = try reader.count("cell", limit: Self.byteCountMax)
                return size == 0 ? nil : try reader.take(size - 1)
            }
            rows.append(row)
        }
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.short(table.utf8)
        writer.count(columns.count)
        for column in columns { writer.short(column.utf8) }
        for cell in rows.joined() {
            writer.count(cell.map { $0.count + 1 } ?? 0)
            if let cell { writer.append(cell) }
        }
        return writer.bytes
    }

    /// The name of a part's file. Parts are numbered from 1.
    package static func fileName(_ number: Int) -> String { "\(namePrefix)\(number)" }

    package static func isFileName(_ name: String) -> Bool { name.hasPrefix(namePrefix) }

    /// Reads the parts in a folder in order, and throws at the end if any is absent.
    package static func forEach(in folder: String, _ body: (TablePart) throws -> Void) throws {
        var (number, lastTable): (Int, String?) = (1, nil)
        while case let path = "\(folder)/\(fileName(number))",
            FileManager.default.fileExists(atPath: path)
        {
            let part: TablePart = try read(path)
            try body(part)
            (number, lastTable) = (number + 1, part.table)
        }
        // A backup ends with the table `store`.
        guard lastTable == "store" else {
            throw StoreError.unusable(
                "\(folder) lacks the file \(fileName(number)); restore the backup again")
        }
    }

    private static func read(_ path: String) throws -> TablePart {
        do {
            let file = try SystemFile(path)
            guard try file.seekToEnd() <= byteCountMax else {
                throw StoreError.unusable("it is too large")
            }
            return try TablePart(decoding: file.read(at: 0))
        } catch { throw StoreError.unusable("\(path) cannot be read: \(error)") }
    }
}
