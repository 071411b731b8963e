// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshSQL

/// The table `meta`: named values, each with a checksum. A corrupt value reads as absent.
enum Meta {
    static func get(_ db: Database, _ name: String) throws -> [UInt8]? {
        guard
            let stored = try db.first(
                "SELECT value FROM meta WHERE name = ?", .text(name), map: { $0.only.bytes }),
            stored.count >= 8
        else { return nil }
        let value = Array(stored.dropLast(8))
        return Array(stored.suffix(8)) == checksum(name, value) ? value : nil
    }

    static func set(_ db: Database, _ name: String, value: [UInt8]) throws {
        try db.run(
            "INSERT OR REPLACE INTO meta VALUES(?, ?)", .text(name),
            .bytes(value + checksum(name, value)))
    }

    static func set(_ db: Database, _ name: String, number: UInt64) throws {
        var writer = WireWriter()
        writer.u64(number)
        try set(db, name, value: writer.bytes)
    }

    static func remove(_ db: Database, _ name: String) throws {
        try db.run("DELETE FROM meta WHERE name = ?", .text(name))
    }

    private static func checksum(_ name: String, _ value: [UInt8]) -> [UInt8] {
        var checksum = RowChecksum()
        checksum.add(Array(name.utf8))
        checksum.add(value)
        var writer = WireWriter()
        writer.u64(checksum.value)
        return writer.bytes
    }
}
