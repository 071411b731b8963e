// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshReplication
import MeshRules
import MeshSQLite
import MeshStore
import MeshTesting
import Testing

/// Alters keys in the database file or its write-ahead log, which SQLite alone would not notice.
/// Checksums must turn that into an error or a rebuild, never into a wrong or missing value.
@Suite struct PageChecksumTests {
    private static let keys = 0..<150

    private let menu = Scope("menu@all")!
    private let mesh: TestMesh
    private let identity: DataDirectory.Identity
    private var path: String { mesh.path(identity) }

    init() async throws {
        mesh = try TestMesh()
        let store = try await mesh.centre(["menu": .menu])
        identity = store.reader.identity
        for key in Self.keys { try await store.put(menu, "k\(key)", "value \(key)") }
        store.close()
    }

    @Test func `a read fails rather than hide or alter a record`() throws {
        let intact = try Data(contentsOf: URL(filePath: path))
        let copies = ["k7", "k64", "k148"].flatMap { intact.ranges(of: Data($0.utf8)) }
        var failures = 0
        for copy in copies {
            var bytes = intact
            bytes[copy.upperBound - 1] ^= 8
            try bytes.write(to: URL(filePath: path))
            // Opening reads some pages too.
            guard let store = try? mesh.store(identity) else { continue }
            defer { store.close() }
            for key in Self.keys {
                do {
                    let text = try store.text(menu, "k\(key)")
                    #expect(text == "value \(key)")
                } catch {
                    #expect(store.reader.pages?.corruptPageCount ?? 0 > 0)
                    failures += 1
                }
            }
        }
        #expect(failures > 0)
    }

    @Test func `a checkpoint does not give a corrupt frame a valid checksum`() async throws {
        let storage = try mesh.recovering(identity)
        try await storage.store.put(menu, "k100", "in the log")
        let log = try FileHandle(forUpdating: URL(filePath: path + "-wal"))
        defer { try? log.close() }
        let keys = try #require(try log.readToEnd()).ranges(of: Data("k100".utf8))
        for key in keys {
            try log.seek(toOffset: UInt64(key.lowerBound))
            try log.write(contentsOf: [UInt8(ascii: "j")])
        }
        try storage.idle(seconds: 60)
        #expect(storage.needsRestart)
        storage.store.close()
        let rebuilt = try mesh.recovering(identity)
        defer { rebuilt.store.close() }
        #expect(try rebuilt.store.text(menu, "j100") == nil)
        #expect(try rebuilt.store.text(menu, "k99") == "value 99")
        // The rebuild may have lost records, so the scope waits to be fetched from peers again.
        #expect(rebuilt.recoveryStatus.awaitsRefill(of: menu))
    }
}
