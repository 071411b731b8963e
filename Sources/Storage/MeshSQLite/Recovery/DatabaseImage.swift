// SPDX-License-Identifier: Apache-2.0

/// The pages of a database with its write-ahead log applied, read without SQLite.
struct DatabaseImage {
    struct Page {
        var bytes: [UInt8]
        /// Whether the bytes are the current version and match their checksum.
        var isIntact: Bool
    }

    /// Above 64 MiB, a start verifies only the first and last page. Reads verify the rest.
    private static let pagesVerifiedAtStart = 16_384
    private static let pageSize = PageChecksum.pageByteCount

    let audit: WALAudit
    private let file: (any RawFile)?
    private let log: WriteAheadLog?
    private let pageFrames: [Int: [WriteAheadLog.Frame]]

    init(_ files: DatabaseFiles) throws {
        file = try files.disk.open(files.database)
        log = try WriteAheadLog(ofDatabase: files.database, on: files.disk)
        audit = try WALAudit(log, of: files)
        pageFrames = Dictionary(grouping: audit.frames, by: \.page)
    }

    /// Every page that is at least partly present.
    var pageNumbers: [Int] {
        let filePages = ((file?.size ?? 0) + Self.pageSize - 1) / Self.pageSize
        let present =
            (0..<filePages).map { $0 + 1 } + pageFrames.keys.filter { $0 > filePages }.sorted()
        // Until the next checkpoint, a vacuum leaves outdated pages beyond the database's end.
        guard !audit.isCorrupt, let end = audit.frames.last?.commitSize, end > 0 else {
            return present
        }
        return present.filter { $0 <= end }
    }

    /// Whether SQLite can open the files without discarding commits or misreading the header.
    func isSafeToOpen() throws -> Bool { try !audit.isCorrupt && file != nil && page(1).isIntact }

    /// Describes the first corruption found in a database that is known to have been created.
    func findCorruption() throws -> String? {
        if audit.isCorrupt { return "the write-ahead log is corrupt or incomplete" }
        guard let file, file.size > 0 else { return "the database file is missing or empty" }
        let first = try page(1)
        guard first.isIntact else { return "page 1 fails its checksum" }
        // Offset 28 of SQLite's header holds the page count.
        let count = max(1, first.bytes.bigEndian(at: 28))
        let firstToVerify: Int = count <= Self.pagesVerifiedAtStart ? 1 : count
        for number in firstToVerify...count
        where try pageFrames[number] == nil && !page(number).isIntact && !isUnused(number) {
            return number * Self.pageSize > file.size
                ? "the database file is truncated" : "page \(number) fails its checksum"
        }
        return nil
    }

    /// The current version of a page, with flipped bits corrected where the checksum allows it.
    func correctedPage(_ number: Int) throws -> Page {
        let current: Page = try page(number)
        guard !current.isIntact, pageFrames[number] == nil,
            let bytes = PageChecksum.corrected(current.bytes, number: number)
        else { return current }
        return Page(bytes: bytes, isIntact: true)
    }

    /// Another version of a page whose newest frame is corrupt or may be missing. An older intact
    /// frame replaces a corrupt frame if possible. Otherwise the database file supplies the page.
    func fallback(for number: Int) throws -> Page? {
        guard audit.isCorrupt, let log, let frames = pageFrames[number] else { return nil }
        let newestIntact = try frames.last { try log.isIntact($0) }
        if let newestIntact, newestIntact.index != frames.last?.index {
            return Page(bytes: try log.content(of: newestIntact), isIntact: false)
        }
        guard newestIntact == nil || audit.isTruncated else { return nil }
        return Page(bytes: try readFromDatabaseFile(number), isIntact: false)
    }

    /// Whether the pointer map lists a page as free, in which case it may hold deleted rows.
    func isUnused(_ number: Int) throws -> Bool {
        try PointerMap.isUnused(number) {
            let map = try page($0)
            return map.isIntact ? map.bytes : nil
        }
    }

    private func page(_ number: Int) throws -> Page {
        if let log, let frame = pageFrames[number]?.last {
            let content: [UInt8] = try log.content(of: frame)
            return Page(bytes: content, isIntact: try log.isIntact(frame))
        }
        let bytes = try readFromDatabaseFile(number)
        return Page(bytes: bytes, isIntact: PageChecksum.matches(bytes, number: number))
    }

    private func readFromDatabaseFile(_ number: Int) throws -> [UInt8] {
        try file?.read(Self.pageSize, at: (number - 1) * Self.pageSize)
            ?? [UInt8](repeating: 0, count: Self.pageSize)
    }
}
