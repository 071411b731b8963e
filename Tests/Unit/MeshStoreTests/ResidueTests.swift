// SPDX-License-Identifier: Apache-2.0

import CSQLite
import Foundation
import MeshCore
import MeshReplication
import MeshRules
@testable import MeshSQLite
import MeshStore
import MeshTesting
import Testing

/// Even with `secure_delete`, SQLite leaves bytes of deleted rows (residue) in the unused gaps of
/// its pages. The fixture deletes 4,000 of 12,000 rows, marked "SECRET", and tests search the
/// files.
@Suite struct ResidueTests {
    /// Scattered inserts and deletes rebalance many pages. The last statement is the erasure.
    private static let workload = """
        PRAGMA secure_delete = ON;
        CREATE TABLE scratch(id INTEGER PRIMARY KEY, key TEXT UNIQUE, body BLOB);
        WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 12000)
        INSERT INTO scratch SELECT i * 7919 % 12007,
            (i * 104729 % 99991) || iif(i % 3, '-kept', '-SECRET'), zeroblob(i * 31 % 500) FROM n;
        DELETE FROM scratch WHERE key GLOB '*SECRET';
        """

    private let menu = Scope("menu@all")!
    private let mesh: TestMesh
    private let identity: DataDirectory.Identity
    private var path: String { mesh.path(identity) }

    init() async throws {
        mesh = try TestMesh()
        let store = try await mesh.centre(["menu": .menu])
        identity = store.reader.identity
        try await store.put(menu, "soup", "hot")
        store.close()
        try mesh.corrupt(identity, Self.workload)
    }

    private func residueCount() throws -> Int {
        try FileManager.default.contentsOfDirectory(atPath: mesh.directory).reduce(0) {
            let bytes = try Data(contentsOf: URL(filePath: "\(mesh.directory)/\($1)"))
            var (count, rest) = (0, bytes[...])
            while let found = rest.range(of: Data("SECRET".utf8)) {
                count += 1
                rest = rest[found.upperBound...]
            }
            return $0 + count
        }
    }

    /// Writes between the steps, as a running server does.
    private func removeResidue(from storage: RecoveringStore) async throws {
        let removal = try #require(storage.residueRemoval)
        var step = ResidueStep.start
        while step != .finished {
            step = try #require(try removal.removeResidue(step))
            try await storage.store.put(menu, "\(step)", "written meanwhile")
        }
    }

    /// Throws unless the database is consistent and has the 8,000 remaining rows. `mesh.corrupt`
    /// only serves to run the SQL, in which a false result violates the CHECK constraint.
    private func expectIntact() throws {
        try mesh.corrupt(
            identity,
            """
            CREATE TEMP TABLE result(ok CHECK(ok));
            INSERT INTO result SELECT integrity_check = 'ok' FROM pragma_integrity_check;
            INSERT INTO result SELECT count(*) = 8000 FROM scratch;
            """)
    }

    @Test func `removes what secure_delete leaves, and quarantined copies`() async throws {
        #expect(try residueCount() > 0)
        try FileManager.default.copyItem(atPath: path, toPath: mesh.directory + "/corrupt.sqlite.1")
        let storage = try mesh.recovering(identity)
        try await removeResidue(from: storage)
        #expect(try residueCount() == 0)
        #expect(try storage.store.text(menu, "soup") == "hot")
        #expect(storage.corruption == nil)
        storage.store.close()
        try expectIntact()
    }

    @Test func `survives a power cut that tears every rewritten page`() async throws {
        var bytes = Array(try Data(contentsOf: URL(filePath: path)))
        // Clear every other sector of each leaf page (type 10 or 13), as a torn write would.
        var torn = 0
        for start in stride(from: 2 * 4096, to: bytes.count, by: 4096) {
            let page = Array(bytes[start..<start + 4096])
            guard page[0] >= 10, let cleared = PageGap.cleared(page), cleared != page else {
                continue
            }
            for sector in stride(from: torn % 2 * 512, to: 4096, by: 1024) {
                bytes[start + sector..<start + sector + 512] = cleared[sector..<sector + 512]
            }
            // While its gap is being zeroed, a page has an interim checksum in its last 8 bytes.
            // That checksum ignores the gap, so the page is valid whichever sectors were written.
            let sum = PageGap.interimChecksum(ofCleared: cleared, number: start / 4096 + 1)
            withUnsafeBytes(of: sum.littleEndian) {
                bytes.replaceSubrange(start + 4088..<start + 4096, with: $0)
            }
            torn += 1
        }
        #expect(torn > 100)
        try Data(bytes).write(to: URL(filePath: path))
        try expectIntact()
        let storage = try mesh.recovering(identity) { _ in Issue.record("it was rebuilt") }
        try await removeResidue(from: storage)
        storage.store.close()
        #expect(try residueCount() == 0)
        // Every page must have its normal checksum again, because earlier releases know no other.
        let swept = try Data(contentsOf: URL(filePath: path))
        for number in 1...swept.count / 4096 {
            let page = Array(swept[(number - 1) * 4096..<number * 4096])
            #expect(!PageGap.isBeingCleared(page, number: number))
        }
    }

    @Test func `does not give a corrupt page a valid checksum`() async throws {
        let storage = try mesh.recovering(identity)
        defer { storage.store.close() }
        let file = try FileHandle(forUpdating: URL(filePath: path))
        let bytes = try #require(try file.readToEnd())
        let cell = try #require(bytes.range(of: Data("-kept".utf8), options: .backwards))
        try file.seek(toOffset: UInt64(cell.lowerBound))
        try file.write(contentsOf: Data("+".utf8))
        await #expect(throws: StoreError.self) { try await removeResidue(from: storage) }
        #expect(storage.needsRestart)
    }

    @Test func `waits for a long read without blocking writes`() async throws {
        let storage = try mesh.recovering(identity)
        defer { storage.store.close() }
        let removal = try #require(storage.residueRemoval)
        var reader: OpaquePointer?
        sqlite3_open_v2(path, &reader, SQLITE_OPEN_READONLY, nil)
        #expect(sqlite3_exec(reader, "BEGIN; SELECT * FROM meta", nil, nil, nil) == SQLITE_OK)
        for step in [ResidueStep.start, .log] {
            try await storage.store.put(menu, "tea", "\(step)")
            #expect(try removal.removeResidue(step) == nil)
        }
        sqlite3_close_v2(reader)
        try await removeResidue(from: storage)
        #expect(try residueCount() == 0)
    }
}
