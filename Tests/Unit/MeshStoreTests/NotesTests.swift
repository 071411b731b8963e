// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
@testable import MeshSQLite
import MeshStore
import MeshTesting
import Testing

/// Local state ("notes" on disk) is a server's unreplicated key-value data, such as peer addresses
/// and escrowed keys (`.deposit`). A corrupt file must not prevent a start: its readable rows move
/// to a new one.
@Suite struct `Local notes in SQLite` {
    @Test func `keep their rows if corruption makes the file read-only`() throws {
        let mesh = try TestMesh()
        defer { withExtendedLifetime(mesh) {} }
        let file = URL(fileURLWithPath: mesh.directory + "/notes")
        try SQLiteLocalState(path: file.path).put(.deposit, [1], value: [2])
        var bytes = try Data(contentsOf: file)
        // Byte 18 of SQLite's header is the file format's write version.
        bytes[18] ^= 8
        try bytes.write(to: file)
        let notes = try SQLiteLocalState(path: file.path)
        try notes.put(.deposit, [3], value: [4])
        #expect(try notes.all(.deposit).map(\.value) == [[2], [4]])
    }

    @Test func `work again after the page of their table is corrupted`() throws {
        let mesh = try TestMesh()
        defer { withExtendedLifetime(mesh) {} }
        let file = URL(fileURLWithPath: mesh.directory + "/notes")
        try SQLiteLocalState(path: file.path).put(.deposit, [1], value: [2])
        var bytes = try Data(contentsOf: file)
        // Zero the first 512 bytes of the second page, which holds the table.
        bytes.resetBytes(in: 4096..<4608)
        try bytes.write(to: file)
        let notes = try SQLiteLocalState(path: file.path)
        try notes.put(.deposit, [3], value: [4])
        #expect(try notes.all(.deposit).map(\.value) == [[4]])
        #expect(try Data(contentsOf: URL(fileURLWithPath: file.path + "-damaged")) == bytes)
    }

    @Test func `keep the rows on both sides of a corrupt page`() throws {
        let mesh = try TestMesh()
        defer { withExtendedLifetime(mesh) {} }
        let file = URL(fileURLWithPath: mesh.directory + "/notes")
        let old = try SQLiteLocalState(path: file.path)
        try old.put(.address, (0..<200).map { ([$0], [UInt8](repeating: $0, count: 200)) })
        try old.put(.deposit, [1], value: [2])
        old.close()
        var bytes = try Data(contentsOf: file)
        let page = try #require(bytes.range(of: Data(repeating: 100, count: 200))).lowerBound / 4096
        bytes.resetBytes(in: page * 4096..<page * 4096 + 512)
        try bytes.write(to: file)
        var events: [StorageEvent] = []
        let notes = try SQLiteLocalState(path: file.path, on: LocalDisk()) { events.append($0) }
        let names = try notes.all(.address).map(\.name)
        // Only the rows of one page are lost, and a page holds about 20 of the 200.
        #expect(names.first == [0] && names.last == [199] && (175..<200).contains(names.count))
        #expect(try notes.all(.deposit).map(\.value) == [[2]])
        #expect(events.count == 1 && notes.replacementFailure == nil)
        var keptRows: Result<Int, StoreError>?
        if case .localStateCorrupt(_, let result) = events.first { keptRows = result }
        #expect(keptRows == .success(names.count + 1))
    }

    @Test func `throw instead of salvaging no rows if the error is not corruption`() throws {
        let mesh = try TestMesh()
        defer { withExtendedLifetime(mesh) {} }
        #expect(throws: (any Error).self) {
            // The path is a directory, which SQLite cannot open.
            try LocalStateFile(path: mesh.directory, disk: LocalDisk()).readableRows()
        }
    }

    @Test func `open without rows if a corrupt header cannot be replaced`() throws {
        let mesh = try TestMesh()
        defer { withExtendedLifetime(mesh) {} }
        let path = mesh.directory + "/notes"
        try Data(repeating: 7, count: 8192).write(to: URL(fileURLWithPath: path))
        // A directory occupies the path of the replacement file.
        try FileManager.default.createDirectory(
            atPath: path + "-new/obstacle", withIntermediateDirectories: true)
        let notes = try SQLiteLocalState(path: path)
        #expect(try notes.all(.deposit).isEmpty && notes.replacementFailure != nil)
        #expect(throws: StoreError.self) { try notes.put(.deposit, [1], value: [2]) }
    }

    @Test func `finish a replacement that a power cut interrupted`() throws {
        let mesh = try TestMesh()
        defer { withExtendedLifetime(mesh) {} }
        try SQLiteLocalState(path: mesh.directory + "/notes-new").put(.deposit, [1], value: [2])
        #expect(try SQLiteLocalState(path: mesh.directory + "/notes").all(.deposit).count == 1)
    }

    @Test func `list more than 100,000 of a kind`() throws {
        let notes = try SQLiteLocalState(path: ":memory:")
        try notes.put(.delivered, (0...100_000).map { (Array("\($0)".utf8), [1]) })
        #expect(try notes.all(.delivered).count == 100_001)
    }

    @Test func `delete the delivery confirmations of only the given logs`() throws {
        let mesh = try TestMesh()
        defer { withExtendedLifetime(mesh) {} }
        let store = try mesh.store(mesh.identity("a"))
        let logs = (1...3).map {
            LogName(
                scope: Scope("orders@site/s1")!,
                author: Author(node: store.reader.author.node, generation: WriterGeneration($0)))
        }
        try store.reader.deliveries.save([logs[0]: 1, logs[1]: 2, logs[2]: 3])
        try store.reader.deliveries.remove([logs[0], logs[2]])
        #expect(try store.reader.deliveries.all() == [logs[1]: 2])
    }

    @Test(.enabled(if: runsSlowTests))
    func `open with any byte of their first page corrupt`() throws {
        let mesh = try TestMesh()
        defer { withExtendedLifetime(mesh) {} }
        let file = URL(fileURLWithPath: mesh.directory + "/notes")
        try SQLiteLocalState(path: file.path).close()
        let good = try Data(contentsOf: file)
        for offset in 0..<4096 where offset < 100 || good[offset] != 0 {
            var bytes = good
            bytes[offset] ^= 8
            try bytes.write(to: file)
            #expect(throws: Never.self, "byte \(offset)") {
                try SQLiteLocalState(path: file.path).close()
            }
        }
    }
}
