// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshBackup
internal import MeshStore

/// A snapshot that has yet to be sent.
package struct PendingBackup: Sendable {
    let store: StoreReader
    let logger: Logger
    let clock: any NodeClock
    /// Seconds since 1970.
    let time: Int
    /// The manifest and the identity.
    let files: [SnapshotFile]
    let database: StorageSnapshot
    /// Nil if content is left out.
    let contentDirectory: String?

    /// Passes the archive to `write`, piece by piece. Call it once. Blocks on the disk.
    package func send(to write: @escaping ([UInt8]) async throws -> Void) async throws {
        let archive = PacedArchive(time: time, store: store, clock: clock, write: write)
        do {
            for file in files { try await archive.add(file) }
            try await addDatabase(to: archive)
            if let contentDirectory {
                var content = ContentArchiver(archive: archive)
                try await content.add(contentDirectory, as: ArchiveEntry.contentDirectory)
            }
            try await archive.finish()
        } catch {
            logger.log(.backupFailed, "A backup failed", error: error)
            throw error
        }
        logger.log(.backupSent, "Sent a backup", metadata: ["bytes": "\(archive.sentCount)"])
    }

    private func addDatabase(to archive: PacedArchive) async throws {
        switch database {
        case .files(let files): for file in files { try await archive.add(file) }
        case .tables(let next):
            var number: Int = 0
            while let part: TablePart = try next() {
                number += 1
                try await archive.add(
                    SnapshotFile(name: TablePart.fileName(number), bytes: part.encoded))
            }
        }
    }
}

/// Encodes an archive in chunks, and pauses between them while the store is writing.
final class PacedArchive {
    /// The pause as a multiple of the time that a chunk took to read and encode. It also covers
    /// the work of the receiver, which often shares the host.
    private static let pauseFactor = 15

    private var encoder: ArchiveEncoder
    private let store: StoreReader
    private let write: ([UInt8]) async throws -> Void
    private let clock: any NodeClock
    private var chunkStart: Duration
    private var transactions: Int
    /// The store counts as busy until then, because several chunks can fit between two writes.
    private var busyUntil: Duration = .zero
    private(set) var sentCount = 0

    init(
        time: Int, store: StoreReader, clock: any NodeClock,
        write: @escaping ([UInt8]) async throws -> Void
    ) {
        encoder = ArchiveEncoder(time: time)
        self.store = store
        self.clock = clock
        self.write = write
        chunkStart = clock.uptime
        transactions = store.transactionCount
    }

    func add(_ file: SnapshotFile) async throws {
        try await add(ArchiveEntry(file.name, .file(size: file.size)), read: file.read)
    }

    func add(_ entry: ArchiveEntry, read: (Range<Int>) throws -> [UInt8] = { _ in [] }) async throws
    {
        encoder.begin(entry)
        let chunk = SnapshotFile.chunkByteCount
        if case .file(let size) = entry.kind {
            for start in stride(from: 0, to: size, by: chunk) {
                encoder.append(try read(start..<min(size, start + chunk)))
                if encoder.pendingCount >= chunk { try await flush() }
            }
        }
        if encoder.pendingCount >= chunk { try await flush() }
    }

    func finish() async throws {
        encoder.finish()
        try await flush()
    }

    private func flush() async throws {
        let work: Duration = clock.uptime - chunkStart
        sentCount += encoder.pendingCount
        try await write(encoder.take())
        if transactions != store.transactionCount {
            (transactions, busyUntil) = (store.transactionCount, clock.uptime + .milliseconds(50))
        }
        // The limit keeps one stalled read from running into the receiver's timeout.
        if clock.uptime < busyUntil {
            try await clock.sleep(for: min(work * Self.pauseFactor, .seconds(1)))
        }
        chunkStart = clock.uptime
    }
}
