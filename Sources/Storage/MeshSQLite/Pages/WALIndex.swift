// SPDX-License-Identifier: Apache-2.0

internal import GRDBSQLite

/// How one connection uses the index of the write-ahead log, which SQLite maps from `-shm`.
///
/// A store to that mapping blocks on a frozen file system, so only the writer may make one. See
/// "WAL-mode File Format" at sqlite.org for the locks and the read marks.
final class WALIndex {
    enum Mode {
        case shared
        /// A reader that never moves a read mark. SQLite then shares the newest existing one.
        case sharedReadOnly
        /// A copy in memory, for files that cannot change and may have no `-shm`.
        case unshared
    }

    private static let readMarkLocks: ClosedRange<Int32> = 4...7

    let mode: Mode
    private var regions: [UnsafeMutableRawPointer] = []

    init(_ mode: Mode) { self.mode = mode }

    deinit { unmap() }

    /// The result of `xShmLock`, or nil to ask the layer below.
    func lock(at offset: Int32, flags: Int32) -> Int32? {
        switch mode {
        case .shared: nil
        case .unshared: SQLITE_OK
        case .sharedReadOnly:
            flags == SQLITE_SHM_LOCK | SQLITE_SHM_EXCLUSIVE && Self.readMarkLocks.contains(offset)
                ? SQLITE_BUSY : nil
        }
    }

    /// A zeroed region of the copy in memory.
    func region(_ index: Int, size: Int) -> UnsafeMutableRawPointer {
        while regions.count <= index {
            let region = UnsafeMutableRawPointer.allocate(byteCount: size, alignment: 16)
            region.initializeMemory(as: UInt8.self, repeating: 0, count: size)
            regions.append(region)
        }
        return regions[index]
    }

    func unmap() {
        for region in exchange(&regions, with: []) { region.deallocate() }
    }
}
