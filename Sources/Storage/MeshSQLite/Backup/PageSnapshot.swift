// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshStore
internal import Synchronization

/// A copy-on-write view of the main database file at one moment.
///
/// A read transaction would give the same view, but would stop checkpoints and let the log grow
/// without bound behind a slow consumer. Here a checkpoint first saves each page that the consumer
/// has yet to read. They go to a sparse, unlinked file, which cannot outgrow the database.
final class PageSnapshot: Sendable {
    private struct State {
        /// Pages before this index have been read and need no saving.
        var cursor = 0
        /// A bit per page.
        var saved: [UInt64]
        var failure: StoreError?

        func isSaved(_ index: Int) -> Bool { saved[index / 64] >> (index % 64) & 1 == 1 }
    }

    private static let pageSize = PageChecksum.pageByteCount
    /// Saving stops below this much free space, which is left to writes.
    private static let reservedSpace = 16 << 20

    let size: Int
    private let file: any RawFile
    private let spill: CInt
    private let state: Mutex<State>

    /// - Parameter file: must hold every commit of the log.
    init(of file: any RawFile) throws(StoreError) {
        var path = Array("\(file.path)-snapshot-XXXXXX".utf8CString)
        let spill = mkstemp(&path)
        guard spill >= 0 else { throw .system("create a file beside", file.path) }
        unlink(path)
        _ = fcntl(spill, F_SETFD, FD_CLOEXEC)
        self.spill = spill
        self.file = file
        size = file.size
        state = Mutex(State(saved: Array(repeating: 0, count: size / Self.pageSize / 64 + 1)))
    }

    deinit { close(spill) }

    /// Call before bytes of the file are overwritten or cut off. A failure ends the snapshot and
    /// leaves the write unaffected.
    func preserve(_ bytes: Range<Int>) {
        state.withLock { state in
            let first = max(state.cursor, bytes.lowerBound / Self.pageSize)
            let end = (min(size, bytes.upperBound) + Self.pageSize - 1) / Self.pageSize
            for index in first..<max(first, end) where state.failure == nil && !state.isSaved(index)
            {
                do throws(StoreError) {
                    try save(index)
                    state.saved[index / 64] |= 1 << (index % 64)
                } catch {
                    state.failure = error
                    _ = ftruncate(spill, 0)
                }
            }
        }
    }

    /// Reads whole pages. Earlier pages cannot be read afterwards.
    func read(_ range: Range<Int>) throws -> [UInt8] {
        // Read without the lock, so that a slow disk does not hold up the writer. A page that
        // changes meanwhile has been saved first.
        var bytes = try file.read(range.count, at: range.lowerBound)
        let pages = range.lowerBound / Self.pageSize..<range.upperBound / Self.pageSize
        try state.withLock { state in
            if let failure = state.failure { throw failure }
            for index in pages where state.isSaved(index) {
                let start = index * Self.pageSize - range.lowerBound
                let count = bytes[start...].withUnsafeMutableBytes {
                    pread(spill, $0.baseAddress, Self.pageSize, index * Self.pageSize)
                }
                guard count == Self.pageSize else {
                    throw StoreError.system("read the snapshot of", file.path)
                }
            }
            state.cursor = pages.upperBound
        }
        return bytes
    }

    /// Fails all later reads. Call when changes to the file are no longer reported.
    func invalidate() { state.withLock { $0.failure = $0.failure ?? .closed } }

    private func save(_ index: Int) throws(StoreError) {
        guard LocalDisk().freeSpace(beside: file.path) > Self.reservedSpace else { throw .diskFull }
        let page = try file.read(Self.pageSize, at: index * Self.pageSize)
        guard pwrite(spill, page, page.count, index * Self.pageSize) == page.count else {
            throw .system("write the snapshot of", file.path)
        }
    }
}

/// The snapshots of one database that are in use.
final class PageSnapshots: Sendable {
    private struct Entry {
        weak var snapshot: PageSnapshot?
    }

    private static let countMax = 4

    private let entries = Mutex<[Entry]>([])

    private var all: [PageSnapshot] { entries.withLock { $0.compactMap(\.snapshot) } }

    /// Starts a snapshot. No checkpoint may run during the call.
    func begin(of file: any RawFile) throws -> PageSnapshot {
        try entries.withLock { entries in
            entries.removeAll { $0.snapshot == nil }
            guard entries.count < Self.countMax else {
                throw StoreError.unusable(
                    "\(Self.countMax) backups are already running; wait for one to end, or stop it")
            }
            let snapshot = try PageSnapshot(of: file)
            entries.append(Entry(snapshot: snapshot))
            return snapshot
        }
    }

    func preserve(_ bytes: Range<Int>) { for snapshot in all { snapshot.preserve(bytes) } }

    func invalidate() { for snapshot in all { snapshot.invalidate() } }
}
