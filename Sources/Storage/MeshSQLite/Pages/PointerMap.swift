// SPDX-License-Identifier: Apache-2.0

/// The pages in which SQLite records the role of every other page ("Database File Format", 1.8).
enum PointerMap {
    enum Kind: UInt8 {
        case treeRoot = 1
        case free, firstOverflow, laterOverflow, treeNode
    }

    /// SQLite never uses the page that holds its lock bytes.
    private static let lockPage = (1 << 30) / PageChecksum.pageByteCount + 1
    private static let entrySize = 5

    /// The number of the map page that covers a page. The first map page is page 2. Each is filled
    /// with entries up to its checksum, and is followed by the pages that those entries describe.
    static func page(for number: Int) -> Int {
        let span = PageChecksum.offset / entrySize + 1
        let page = max(0, number - 2) / span * span + 2
        return page == lockPage ? page + 1 : page
    }

    /// The role of a page; nil for page 1, the lock page and the map's own pages.
    ///
    /// - Parameter read: returns a map page by its number, or nil if it is corrupt.
    static func kind<Failure>(
        of number: Int, read: (Int) throws(Failure) -> [UInt8]?
    ) throws(Failure) -> Kind? {
        let page = page(for: number)
        guard number > page, number != lockPage else { return nil }
        return try read(page).flatMap { Kind(rawValue: $0[(number - page - 1) * entrySize]) }
    }

    /// Whether a page is free or the lock page.
    static func isUnused<Failure>(
        _ number: Int, read: (Int) throws(Failure) -> [UInt8]?
    ) throws(Failure) -> Bool {
        try kind(of: number, read: read) == .free || number == lockPage
    }
}
