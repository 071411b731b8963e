// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshReplication
import MeshRules
import MeshSQLite
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Opens corrupted copies of a database and its write-ahead log. A rebuild must save what it can,
/// and report that it awaits a refill (peers resending records) if anything is missing.
///
/// The fixture has 24 keys, each written as "old" and then as "new", and a peer with all of them.
/// `finishRefill` ends the wait for peers, and returns the losses that they did not make up for.
@Suite struct RecoveryTests {
    private static let keys = 0..<24
    /// A frame of the log has a 24-byte header and a 4,096-byte page.
    private static let frameSize = 4120

    private let menu = Scope("menu@all")!
    private let mesh: TestMesh
    private let identity: DataDirectory.Identity
    private let peer: Store
    /// The files as a crash leaves them, and the database after a clean stop.
    private let crashed: (database: Data, log: Data)
    private let stopped: Data

    init() async throws {
        mesh = try TestMesh()
        let store = try await mesh.centre(["menu": .menu])
        identity = store.reader.identity
        for text in ["old", "new"] {
            for key in Self.keys { try await store.put(menu, "k\(key)", text) }
        }
        let path = mesh.path(identity)
        crashed = try (
            Data(contentsOf: URL(filePath: path)), Data(contentsOf: URL(filePath: path + "-wal"))
        )
        peer = try mesh.store(mesh.identity("peer"))
        _ = try await peer.reconcile(with: store)
        store.close()
        stopped = try Data(contentsOf: URL(filePath: path))
    }

    private func open(
        _ database: Data, log: Data = Data()
    ) throws -> (storage: RecoveringStore, isRebuilt: Bool) {
        let path = "\(mesh.directory)/\(UUID()).sqlite"
        try database.write(to: URL(filePath: path))
        try log.write(to: URL(filePath: path + "-wal"))
        var isRebuilt = false
        let storage = try mesh.recovering(identity, at: path) { _ in isRebuilt = true }
        return (storage, isRebuilt)
    }

    private func upToDateKeyCount(in store: Store) throws -> Int {
        try Self.keys.count { try store.values(menu, "k\($0)") == ["new"] }
    }

    @Test func `one flipped bit in every page loses nothing`() throws {
        var (bytes, random) = (stopped, SeededGenerator(seed: 1))
        for page in stride(from: 0, to: bytes.count, by: 4096) {
            bytes[page + Int(random.next() % 4096)] ^= 1 << (random.next() % 8)
        }
        let (storage, isRebuilt) = try open(bytes)
        defer { storage.store.close() }
        #expect(isRebuilt && storage.recoveryStatus.warnings.isEmpty)
        #expect(try storage.store.root(of: menu) == peer.root(of: menu))
    }

    @Test(.enabled(if: runsSlowTests))
    func `any zeroed page is refilled by a peer`() async throws {
        for page in stride(from: 0, to: stopped.count, by: 4096) {
            var bytes = stopped
            bytes.resetBytes(in: page..<page + 4096)
            let storage = try open(bytes).storage
            defer { storage.store.close() }
            let isComplete = try upToDateKeyCount(in: storage.store) == Self.keys.count
            #expect(isComplete || storage.recoveryStatus.awaitsRefill(of: menu), "offset \(page)")
            for _ in 0..<2 { _ = try await storage.store.reconcile(with: peer) }
            #expect(try upToDateKeyCount(in: storage.store) == Self.keys.count, "offset \(page)")
            #expect(try storage.store.root(of: menu) == peer.root(of: menu), "offset \(page)")
            #expect(
                try storage.recoveryStatus.finishRefill(of: storage.store.reader) == [],
                "offset \(page)")
        }
    }

    @Test(.enabled(if: runsSlowTests))
    func `a corrupt frame neither hides later commits nor revives old values`() throws {
        // Frames are counted from the end of the log, so later commits follow each of these 30.
        for frame in 20..<50 {
            var log = crashed.log
            let end = log.count - frame * Self.frameSize
            log.resetBytes(in: end - 4096..<end)
            let (storage, isRebuilt) = try open(crashed.database, log: log)
            defer { storage.store.close() }
            let upToDateKeys = try upToDateKeyCount(in: storage.store)
            #expect(isRebuilt && upToDateKeys >= Self.keys.count - 1, "frame \(frame)")
            #expect(
                upToDateKeys == Self.keys.count || storage.recoveryStatus.awaitsRefill,
                "frame \(frame)")
        }
    }

    @Test func `a torn last transaction is not corruption`() throws {
        var log = crashed.log
        let end = log.count - Self.frameSize
        for offset in end - 512..<end { log[offset] ^= 0xff }
        let (storage, isRebuilt) = try open(crashed.database, log: log)
        defer { storage.store.close() }
        #expect(!isRebuilt)
        #expect(try upToDateKeyCount(in: storage.store) == Self.keys.count - 1)
    }

    @Test func `a flipped bit in the last transaction is corruption`() throws {
        for distance in [1, 100, 2050, 4096, Self.frameSize + 7] {
            var log = crashed.log
            log[log.count - distance] ^= 1 << (distance % 8)
            let (storage, isRebuilt) = try open(crashed.database, log: log)
            defer { storage.store.close() }
            let isComplete = try upToDateKeyCount(in: storage.store) == Self.keys.count
            #expect(isRebuilt && (isComplete || storage.recoveryStatus.awaitsRefill), "\(distance)")
        }
    }

    @Test(arguments: [true, false], [true, false])
    func `a vanished log is reported unless it was checkpointed`(
        isCheckpointed: Bool, leavesEmptyLogFile: Bool
    ) async throws {
        let running = try mesh.recovering(identity)
        defer { running.store.close() }
        try await running.store.put(menu, "last", "order")
        running.store.writer.waitUntilIdle()
        // The log is checkpointed and truncated after 900 idle seconds.
        try running.idle(seconds: isCheckpointed ? 900 : 1)
        // The files after a power cut, without the log and its index.
        let (source, copy) = (mesh.path(identity), mesh.directory + "/copy.sqlite")
        // The marker file "-uncheckpointed" exists while the log holds commits, and so reveals that
        // a missing log has lost data.
        for suffix in ["", "-uncheckpointed"]
        where FileManager.default.fileExists(atPath: source + suffix) {
            try FileManager.default.copyItem(atPath: source + suffix, toPath: copy + suffix)
        }
        if leavesEmptyLogFile { try Data().write(to: URL(filePath: copy + "-wal")) }
        let storage = try mesh.recovering(identity, at: copy)
        defer { storage.store.close() }
        #expect(try storage.store.text(menu, "last") == (isCheckpointed ? "order" : nil))
        #expect(
            try storage.recoveryStatus.finishRefill(of: storage.store.reader).isEmpty
                == isCheckpointed)
    }

    /// Each argument precedes the byte to corrupt in SQLite's schema table. A row there stores its
    /// type, name, table name and root page without separators, as in "table", "log", "log".
    @Test(arguments: ["arrival INTEGER PRIMARY", "WHERE gone IS", "tableloglog", "tablemetameta"])
    func `a corrupt table definition or root page number loses nothing`(text: String) throws {
        var bytes = stopped
        bytes[try #require(bytes.range(of: Data(text.utf8))).upperBound] ^= 3
        let (storage, isRebuilt) = try open(bytes)
        defer { storage.store.close() }
        #expect(isRebuilt && storage.recoveryStatus.warnings.isEmpty)
        #expect(try storage.store.root(of: menu) == peer.root(of: menu))
    }

    @Test func `a certificate whose key column is corrupt is found again`() throws {
        let certificate = peer.reader.identity.certificate
        let store = try mesh.store(identity)
        try store.reader.certificates.add(certificate)
        store.close()
        var bytes = try Data(contentsOf: URL(filePath: mesh.path(identity)))
        let key = certificate.node.array + Blake2b.hash(certificate.encoded).array
        bytes[try #require(bytes.range(of: Data(key))).lowerBound] ^= 3
        let (storage, isRebuilt) = try open(bytes)
        defer { storage.store.close() }
        #expect(isRebuilt)
        #expect(try storage.store.reader.certificates.all(of: certificate.node).count == 1)
    }

    /// What a server with no other source receives from `store`.
    private func replica(of store: Store) async throws -> Store {
        let replica = try mesh.store(mesh.identity("replica"))
        _ = try await replica.reconcile(with: store)
        return replica
    }

    @Test func `lost commits of unreplicated records are signed again`() async throws {
        // The table `batch` holds the signed commit headers.
        try mesh.execute("DELETE FROM batch WHERE first BETWEEN 30 AND 40", in: identity)
        let store = try mesh.recovering(identity).store
        let replica = try await replica(of: store)
        #expect(try upToDateKeyCount(in: replica) == Self.keys.count)
    }

    /// A peer needs the hashes of all 40 records to verify the commit. Stored XOR parity recovers
    /// those of the 10 deleted records, so the peer accepts the other 30.
    @Test func `a commit that has lost some records still replicates the others`() async throws {
        let author = try mesh.store(identity)
        let writes = try (10..<50).map { Write(.put, try RecordKey("b\($0)"), body: [7]) }
        _ = try await author.writer.write(WriteRequest(scope: menu, writes: writes))
        author.close()
        try mesh.execute("DELETE FROM record WHERE key BETWEEN 'b20' AND 'b29'", in: identity)
        let store = try mesh.recovering(identity).store
        let replica = try await replica(of: store)
        #expect(try replica.reader.liveCount(in: menu) == Self.keys.count + 30)
    }

    /// The larger count fills several pages of the table `damage`.
    @Test(arguments: [1, 900])
    func `a second rebuild keeps the holes of the first`(count: Int) async throws {
        let author = try mesh.store(identity)
        let writes = try (0..<count).map { Write(.put, try RecordKey("b\($0)"), body: [7]) }
        _ = try await author.writer.write(WriteRequest(scope: menu, writes: writes))
        author.close()
        try mesh.execute("DELETE FROM record WHERE key GLOB 'b*'", in: identity)
        try mesh.recovering(identity).store.close()
        var bytes = try Data(contentsOf: URL(filePath: mesh.path(identity)))
        bytes[3 * 4096 + 100] ^= 1
        let (storage, isRebuilt) = try open(bytes)
        defer { storage.store.close() }
        #expect(isRebuilt)
        #expect(try storage.store.reader.lostRecordCount() == count)
    }

    @Test(.enabled(if: runsSlowTests))
    func `heavy damage never yields a wrong value`() throws {
        var random = SeededGenerator(seed: 2)
        // Each of 20 trials overwrites 500 random bytes after SQLite's 100-byte file header.
        for _ in 0..<20 {
            var bytes = stopped
            for _ in 0..<500 {
                let offset = 100 + Int(random.next() % UInt64(bytes.count - 100))
                bytes[offset] = UInt8(truncatingIfNeeded: random.next())
            }
            let storage = try open(bytes).storage
            defer { storage.store.close() }
            for key in Self.keys {
                let values = try storage.store.values(menu, "k\(key)")
                #expect(
                    values == ["new"]
                        || (values.isEmpty && storage.recoveryStatus.awaitsRefill(of: menu)))
            }
        }
    }
}
