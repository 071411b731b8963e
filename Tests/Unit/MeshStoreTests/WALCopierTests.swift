// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshReplication
import MeshSQL
import MeshStore
import MeshTesting
import Testing

@testable import MeshSQLite

@Suite struct `The copier of the write-ahead log` {
    private func step(_ frames: Int, copied: Int, isCopying: Bool = false) -> WALCopier.Step? {
        WALCopier.step(frames: frames, copied: copied, isCopying: isCopying)
    }

    @Test func `leaves the writer only the tail`() {
        #expect(step(3999, copied: 0) == nil)
        #expect(step(4000, copied: 0) == .copyInBackground)
        #expect(step(4500, copied: 0, isCopying: true) == nil)
        #expect(step(5500, copied: 4000) == .copyInBackground)
        #expect(step(5600, copied: 5500) == .copyOnWriter)
    }

    @Test(arguments: [false, true])
    func `holds the writer back at the limit`(isCopying: Bool) {
        #expect(step(WALCopier.framesMax, copied: 0, isCopying: isCopying) == .copyOnWriter)
    }

    /// A commit could restart such a log under the checkpoint, which is SQLite's WAL-reset bug.
    @Test(arguments: [0, 4000, 7999, 8000])
    func `never starts on a log that is fully copied`(frames: Int) {
        #expect(step(frames, copied: frames) == nil)
    }

    @Test func `keeps the log short and every commit, beside snapshots`() async throws {
        let server = try await MenuServer()
        defer { server.store.close() }
        let path: String = server.mesh.path(server.identity)
        let backups = try #require(server.storage.backups)
        var snapshots: [StorageSnapshot] = []
        // Each round adds about 200 frames, so the log is due four times.
        for round in 0..<90 {
            try await server.write(.put, round * 20..<round * 20 + 20, size: 40_000)
            let size: Int = try #require(LocalDisk().size(of: path + "-wal"))
            #expect(size < (WALCopier.framesMax + 1000) * WALFrames.frameByteCount)
            if round == 21, let snapshot = try backups.snapshot() { snapshots.append(snapshot) }
        }
        // Reading the snapshot verifies each of its pages.
        guard case .files(let files)? = snapshots.first, let database = files.first else {
            Issue.record("no snapshot was taken")
            return
        }
        let copy: String = server.mesh.directory + "/copy"
        try Data(database.read(0..<database.size)).write(to: URL(filePath: copy))
        for (file, count) in [(copy, 440), (path, 1800)] {
            let db = try Database(path: file)
            defer { db.close() }
            #expect(try db.rows("PRAGMA integrity_check") { $0.only.text } == ["ok"])
            #expect(try db.integer("SELECT count(*) FROM record WHERE key GLOB 'k1*'") == count)
        }
    }
}
