// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshSQL

/// The decoded records of rows that the writer reads again and again, by their feed position.
///
/// Such rows hold policies, object fields and each server's part (cell) of a counter. A row is
/// still read each time, but is not hashed and decoded again if every column is unchanged.
final class VerifiedRows {
    private struct Entry {
        let stored: [UInt8]
        let checksum: UInt64
        let version: RecordVersion

        /// An estimate of its memory. A decoded cell is several times larger than its bytes.
        var byteCount: Int { 512 + stored.count * (version.merge == .counter ? 6 : 2) }
    }

    private static let byteCountMax: Int = 4 << 20
    private static let select: String = """
        SELECT \(RowVerifier.recordColumns) FROM record
        WHERE scope = ? AND key = ? AND gone IS NULL
        """

    private var entries: [UInt64: Entry] = [:]
    private var byteCount: Int = 0

    func versions(of name: KeyName, in snapshot: SQLiteSnapshot) throws -> [RecordVersion] {
        guard let scope = try snapshot.caches.scopeID(snapshot.db, name.scope) else { return [] }
        var versions: [RecordVersion] = []
        try snapshot.db.each(Self.select, list: [.int(scope), .text(name.key.utf8)]) { row in
            if let known = version(in: row) {
                versions.append(known)
            } else if let version = try snapshot.verifier.record(row)?.version {
                // Registers are not cached: the writer reads a value only once, to supersede it.
                if version.merge != .register, snapshot.corruptItems.isEmpty {
                    add(version, of: row)
                }
                versions.append(version)
            }
            return true
        }
        return versions
    }

    /// Call this when a row is superseded or deleted, so that erased values leave memory too.
    func remove(_ position: UInt64) {
        byteCount -= entries.removeValue(forKey: position)?.byteCount ?? 0
    }

    private func add(_ version: RecordVersion, of row: SQLRow) {
        let entry = Entry(
            stored: row["bytes"].bytes, checksum: row["checksum"].bits, version: version)
        if byteCount + entry.byteCount > Self.byteCountMax { (entries, byteCount) = ([:], 0) }
        let old: Entry? = entries.updateValue(entry, forKey: row["position"].sequence)
        byteCount += entry.byteCount - (old?.byteCount ?? 0)
    }

    private func version(in row: SQLRow) -> RecordVersion? {
        guard let entry = entries[row["position"].sequence], entry.checksum == row["checksum"].bits,
            RowVerifier.metadata(row, id: row["id"].digest).checksum == entry.checksum,
            row["key"].isText, Self.areEqual(row["key"].buffer, entry.version.record.key.utf8),
            Self.areEqual(row["bytes"].buffer, entry.stored)
        else { return nil }
        return entry.version
    }

    private static func areEqual(_ column: UnsafeRawBufferPointer, _ bytes: [UInt8]) -> Bool {
        guard column.count == bytes.count, let start = column.baseAddress else { return false }
        return memcmp(start, bytes, bytes.count) == 0
    }
}
