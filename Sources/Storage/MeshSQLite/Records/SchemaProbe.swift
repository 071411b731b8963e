// SPDX-License-Identifier: Apache-2.0

package import MeshIdentity
internal import MeshStore

/// Reads a database's schema version without SQLite, which would create or checkpoint its log.
enum SchemaProbe {
    private static let magic = Array("SQLite format 3\0".utf8)
    private static let versionOffset = 60
    /// A larger number in a page that fails its checksum is taken for corruption.
    private static let plausibleVersions = 0..<10_000

    /// Returns nil if there is no database or its header is corrupt.
    static func version(at path: String, history: SchemaHistory, on disk: any DatabaseDisk)
        throws(StoreError) -> Int?
    {
        if let log = try WriteAheadLog(ofDatabase: path, on: disk) {
            for frame in log.committed.reversed() where frame.page == 1 {
                let page = try log.content(of: frame)
                if try log.isIntact(frame), page.starts(with: magic) {
                    return page.bigEndian(at: versionOffset)
                }
            }
        }
        guard let page = try disk.open(path)?.read(PageChecksum.pageByteCount, at: 0) else {
            return nil
        }
        let found = page.bigEndian(at: versionOffset)
        if PageChecksum.matches(page, number: 1) { return found }
        if let corrected = PageChecksum.corrected(page, number: 1) {
            return corrected.bigEndian(at: versionOffset)
        }
        // Schema 4 and the sqlite3 shell write no page checksums, so the version may still be
        // right. If the checksum fits another version number, the version field itself is corrupt.
        for version in history.supported {
            var candidate = page
            withUnsafeBytes(of: UInt32(version).bigEndian) {
                candidate.replaceSubrange(versionOffset..<versionOffset + 4, with: $0)
            }
            if PageChecksum.matches(candidate, number: 1)
                || PageChecksum.corrected(candidate, number: 1) != nil
            {
                return nil
            }
        }
        return page.starts(with: magic) && plausibleVersions.contains(found) ? found : nil
    }

    /// Throws if the database has a version that `history` cannot open.
    static func check(
        _ path: String, history: SchemaHistory = .released, on disk: any DatabaseDisk = LocalDisk()
    ) throws(StoreError) {
        if let found = try version(at: path, history: history, on: disk) {
            try history.check(found)
        }
    }
}

extension DataDirectory {
    /// Throws what a start would throw for the database's schema version.
    ///
    /// Creates no files and takes no locks, so it is safe beside a running server.
    package func checkDatabase() throws {
        // Skip a database that this process has open. Its version was checked then, and closing a
        // second descriptor of the file would release SQLite's POSIX locks.
        if !ChecksumVFS.isMonitoring(database) { try SchemaProbe.check(database) }
    }
}
