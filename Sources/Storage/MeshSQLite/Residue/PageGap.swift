// SPDX-License-Identifier: Apache-2.0

/// The unallocated space of a B-tree page, between its cell pointers and its cells.
///
/// `secure_delete` zeroes a cell when it is deleted. But rebalancing moves cells and leaves their
/// old bytes in this gap, where they outlive the row. See "Database File Format", section 1.6, at
/// sqlite.org.
enum PageGap {
    /// The page with its gap zeroed; nil if it does not look like a B-tree page. Not for page 1.
    static func cleared(_ page: [UInt8]) -> [UInt8]? {
        let headerSize: Int
        switch page[0] {
        case 2, 5: headerSize = 12  // Interior pages.
        case 10, 13: headerSize = 8  // Leaf pages.
        default: return nil
        }
        // The header has the number of two-byte cell pointers at 3, and the start of cells at 5.
        let start = headerSize + 2 * page.bigEndian(at: 3, width: 2)
        let end = page.bigEndian(at: 5, width: 2)
        guard start <= end, end <= PageChecksum.offset else { return nil }
        var page = page
        page.withUnsafeMutableBytes { bytes in
            _ = UnsafeMutableRawBufferPointer(rebasing: bytes[start..<end])
                .initializeMemory(as: UInt8.self, repeating: 0)
        }
        return page
    }

    /// The checksum that a page carries while its gap is being zeroed. It does not depend on the
    /// gap, so the page stays valid however a power cut tears that write.
    static func interimChecksum(ofCleared page: [UInt8], number: Int) -> UInt64 {
        ~page.withUnsafeBytes { PageChecksum.of($0, number: Int64(number)) }
    }

    /// Whether a page is intact apart from its gap, and marked as being cleared.
    static func isBeingCleared(_ page: [UInt8], number: Int) -> Bool {
        guard number > 1, let cleared = cleared(page) else { return false }
        return page.withUnsafeBytes(PageChecksum.stored)
            == interimChecksum(ofCleared: cleared, number: number)
    }
}
