// SPDX-License-Identifier: Apache-2.0

/// Locates a page's entry in the pointer map, which says what each page is used for.
///
/// See "Database File Format", section 1.8, at sqlite.org.
struct PointerMapEntry {
    enum Kind: UInt8 {
        case treeRoot = 1
        case free, firstOverflow, laterOverflow, treeNode
    }

    /// SQLite never uses the page that holds its lock bytes.
    static let lockPage = (1 << 30) / PageSum.pageByteCount + 1
    private static let size = 5

    /// The page that holds the entry.
    let mapPage: Int
    private let offset: Int

    /// Nil for page 1, the lock page and the map's own pages, which have no entry.
    init?(ofPage number: Int) {
        let span = PageSum.offset / Self.size + 1
        let first = max(0, number - 2) / span * span + 2
        mapPage = first == Self.lockPage ? first + 1 : first
        guard number > mapPage, number != Self.lockPage else { return nil }
        offset = (number - mapPage - 1) * Self.size
    }

    func kind(in map: [UInt8]) -> Kind? { Kind(rawValue: map[offset]) }
}
