// SPDX-License-Identifier: Apache-2.0

/// The pages in which SQLite records the role of every other page ("Database File Format", 1.8).
enum PointerMap {
    /// SQLite never uses the page that holds its lock bytes.
    private static let lockPage = (1 << 30) / PageSum.pageByteCount + 1
    private static let (entrySize, freePage): (Int, UInt8) = (5, 2)

    /// The number of the map page that covers a page.
    static func page(for number: Int) -> Int {
        let span = PageSum.offset / entrySize + 1
        let page = max(0, number - 2) / span * span + 2
        return page == lockPage ? page + 1 : page
    }

    /// Whether a page is free or the lock page.
    ///
    /// - Parameter read: returns a map page by its number, or nil if it is corrupt.
    static func isUnused(_ number: Int, read: (Int) throws -> [UInt8]?) rethrows -> Bool {
        if number == lockPage { return true }
        let page = page(for: number)
        return try number > page && read(page)?[(number - page - 1) * entrySize] == freePage
    }
}
