// SPDX-License-Identifier: Apache-2.0

/// Verifies the checksums of a database file that is read from start to end.
struct PageVerifier {
    private static let pageSize = PageChecksum.pageByteCount

    /// The latest pointer-map page, which shows which of the following pages are free.
    private var map: [UInt8] = []

    /// Returns the number of the first corrupt page.
    ///
    /// - Parameter offset: where the pages are in the file.
    mutating func firstCorruptPage(in pages: [UInt8], at offset: Int) -> Int? {
        pages.withUnsafeBytes { pages in
            for start in stride(from: 0, to: pages.count, by: Self.pageSize) {
                let page = UnsafeRawBufferPointer(rebasing: pages[start..<start + Self.pageSize])
                let number = (offset + start) / Self.pageSize + 1
                let isIntact =
                    PageChecksum.stored(in: page) == PageChecksum.of(page, number: Int64(number))
                // SQLite may never have written a page that it does not use.
                guard isIntact || isUnused(number) else { return number }
                if number == PointerMap.page(for: number) { map = Array(page) }
            }
            return nil
        }
    }

    private func isUnused(_ number: Int) -> Bool {
        PointerMap.isUnused(number) { _ in map.isEmpty ? nil : map }
    }
}
