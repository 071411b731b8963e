// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics
internal import MeshSQL

/// A row or index entry decoded from a B-tree page, without knowing which tree it belongs to.
///
/// See "Database File Format", sections 1.6 and 2.1, at sqlite.org.
struct RawRow {
    /// Larger than any row the store writes; bounds the work that a corrupt length can cause.
    private static let maxPayload = 8 << 20
    /// The `columnTypes` of `sqlite_schema`, whose rowid is not among its columns.
    static let schemaTypes: String = "tttit"
    private static let maxColumns = 32
    private static let usableSize = PageChecksum.offset
    private static let recordNames: String = """
        position scope author sequence key id bytes merge superseded_at undo_bucket \
        by_author by_sequence checksum
        """
    /// The columns of the tables that `RowSalvage` verifies, by `columnTypes`.
    private static let names: [String: ColumnNames] = [
        "riiitbbinnnni": recordNames, "riiitbbiiiiii": recordNames,
        "iiiibbbbi": "scope author first last header signature proof parity checksum",
        "iiibbbi": "scope author frontier header signature head checksum",
        "bbb": "node hash bytes", "bb": "hash bytes",
        schemaTypes: "type name table root_page sql",
        "rti": "id name checksum", "rbii": "id node generation checksum",
    ].mapValues { (list: String) in ColumnNames(list.split(separator: " ").map { String($0) }) }

    private enum PageKind: UInt8 {
        case indexInterior = 2
        case indexLeaf = 10
        case tableLeaf = 13
    }

    /// The columns. In a rowid table the first one is the rowid.
    private(set) var values: [SQLValue] = []
    /// One letter per column: `r`owid, `i`nteger, `t`ext, `b`lob or `n`ull.
    private(set) var columnTypes = ""
    /// Whether every page that the row spans is intact.
    private(set) var isIntact: Bool
    private var columnNames: ColumnNames = ColumnNames([])

    static func scan(
        _ page: DatabaseImage.Page, in image: DatabaseImage, visit: (RawRow) throws -> Void
    ) throws {
        guard let kind = PageKind(rawValue: page.bytes[0]) else { return }
        let childPointer = kind == .indexInterior ? 4 : 0
        // Header bytes 3 and 4 count the cells. A cell and its pointer take at least 6 bytes.
        for cell in 0..<min(page.bytes.bigEndian(at: 3, width: 2), usableSize / 6) {
            let offset = page.bytes.bigEndian(at: 8 + childPointer + 2 * cell, width: 2)
            let row = try RawRow(
                page, at: offset + childPointer, hasRowID: kind == .tableLeaf, image: image)
            if let row { try visit(row) }
        }
    }

    /// Visits the rows of one table without rowids, as far as intact pages lead from its root.
    static func scan(tree root: Int, in image: DatabaseImage, visit: (RawRow) throws -> Void) throws
    {
        var unvisited: Set<Int> = Set(image.pageNumbers)
        var pending: [Int] = [root]
        while let number = pending.popLast() {
            guard unvisited.remove(number) != nil else { continue }
            let page: DatabaseImage.Page = try image.correctedPage(number)
            guard page.isIntact else { continue }
            try scan(page, in: image, visit: visit)
            guard page.bytes[0] == PageKind.indexInterior.rawValue else { continue }
            // The last child's number is at byte 8, and every cell begins with that of another.
            let cells: [Int] = (0..<min(page.bytes.bigEndian(at: 3, width: 2), usableSize / 6)).map
            {
                page.bytes.bigEndian(at: 12 + 2 * $0, width: 2)
            }
            pending += ([8] + cells).filter { $0 + 4 <= usableSize }.map {
                page.bytes.bigEndian(at: $0)
            }
        }
    }

    subscript(name: StaticString) -> SQLValue {
        get { values[columnNames.index(of: name)] }
        set { values[columnNames.index(of: name)] = newValue }
    }

    func int(_ column: StaticString) -> Int64 {
        if case .int(let value) = self[column] { value } else { 0 }
    }

    func bits(_ column: StaticString) -> UInt64 { UInt64(bitPattern: int(column)) }

    func bytes(_ column: StaticString) -> [UInt8] {
        switch self[column] {
        case .bytes(let bytes), .text(let bytes): bytes
        default: []
        }
    }

    private init?(
        _ page: DatabaseImage.Page, at offset: Int, hasRowID: Bool, image: DatabaseImage
    ) throws {
        isIntact = page.isIntact
        var cell = page.bytes.dropFirst(offset)
        guard let size = Self.varint(&cell), (1...Self.maxPayload).contains(size),
            let rowID = hasRowID ? Self.varint(&cell) : 0
        else { return nil }
        let local = Self.localSize(of: size, hasRowID: hasRowID)
        guard cell.count >= local + 4 else { return nil }
        var payload = Array(cell.prefix(local))
        var next = page.bytes.bigEndian(at: cell.startIndex + local)
        while payload.count < size {
            guard next > 0 else { return nil }
            let overflow = try image.correctedPage(next)
            isIntact = isIntact && overflow.isIntact
            payload += overflow.bytes[4..<Self.usableSize].prefix(size - payload.count)
            next = overflow.bytes.bigEndian(at: 0)
        }
        guard decode(payload) else { return nil }
        if hasRowID, columnTypes != Self.schemaTypes {
            guard columnTypes.first == "n" else { return nil }
            values[0] = .int(Int64(rowID))
            columnTypes = "r" + columnTypes.dropFirst()
        }
        if let known: ColumnNames = Self.names[columnTypes] { columnNames = known }
    }

    private mutating func decode(_ payload: [UInt8]) -> Bool {
        var header = payload[...]
        guard let end = Self.varint(&header), (header.startIndex...payload.count).contains(end)
        else { return false }
        header = header[..<end]
        var body = payload[end...]
        while let type = Self.varint(&header) {
            guard type >= 0, values.count < Self.maxColumns else { return false }
            // `type` is SQLite's serial type. From 12 on, it encodes a blob's or text's length.
            let width = type >= 12 ? (type - 12) / 2 : [0, 1, 2, 3, 4, 6, 8, 8, 0, 0, 0, 0][type]
            guard width <= body.count else { return false }
            let field = Array(body.prefix(width))
            body = body.dropFirst(width)
            switch type {
            case 0: append(.null, "n")
            case 1...6:
                let sign: Int64 = field[0] < 0x80 ? 0 : -1
                append(.int(field.reduce(sign) { $0 << 8 | Int64($1) }), "i")
            case 8, 9: append(.int(Int64(type - 8)), "i")
            case 12... where type.isMultiple(of: 2): append(.bytes(field), "b")
            case 13...: append(.text(field), "t")
            default: return false
            }
        }
        return true
    }

    private mutating func append(_ value: SQLValue, _ letter: Character) {
        values.append(value)
        columnTypes.append(letter)
    }

    /// The payload bytes stored in the cell, not on overflow pages. Section 1.6 has the formula.
    private static func localSize(of size: Int, hasRowID: Bool) -> Int {
        let most = hasRowID ? usableSize - 35 : (usableSize - 12) * 64 / 255 - 23
        if size <= most { return size }
        let least = (usableSize - 12) * 32 / 255 - 23
        let preferred = least + (size - least) % (usableSize - 4)
        return preferred <= most ? preferred : least
    }

    private static func varint(_ bytes: inout ArraySlice<UInt8>) -> Int? {
        var value = 0
        for _ in 0..<8 {
            guard let byte = bytes.popFirst() else { return nil }
            value = value << 7 | Int(byte & 0x7f)
            if byte < 0x80 { return value }
        }
        return bytes.popFirst().map { value << 8 | Int($0) }
    }
}
