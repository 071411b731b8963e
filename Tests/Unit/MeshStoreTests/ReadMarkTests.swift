// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshStore
import MeshTesting
import Testing

@Suite struct ReadMarkTests {
    private let menu = Scope("menu@all")!

    /// Read marks are slots in SQLite's WAL index. On a frozen file system, the writer blocks while
    /// it updates one and keeps it locked, so readers need another.
    @Test func `a commit leaves the newest read mark as it is`() async throws {
        let mesh = try TestMesh()
        let store = try await mesh.centre(["menu": .menu])
        defer { store.close() }
        // This stays open, because closing any descriptor of a file drops the locks of the process.
        let index = try FileHandle(
            forReadingFrom: URL(filePath: mesh.path(store.reader.identity) + "-shm"))
        func marks() throws -> [UInt32] {
            // Read marks 1 to 4 are 32-bit words at offset 104. An unused mark has all bits set.
            try index.seek(toOffset: 104)
            let bytes = try #require(try index.read(upToCount: 16))
            return bytes.withUnsafeBytes { Array($0.bindMemory(to: UInt32.self)) }
                .filter { $0 != .max }
        }
        for number in 0..<8 {
            let newest = try #require(try marks().max())
            try await store.put(menu, "k\(number)", "value")
            store.writer.waitUntilIdle()
            let after = try marks()
            #expect(after.contains(newest))
            #expect(after.contains { $0 > newest })
        }
    }
}
