// SPDX-License-Identifier: Apache-2.0

package import Glibc
internal import MeshCore

/// The metadata that changes whenever a file does.
///
/// No program can set the change time, so it reveals a write even if the modification time was
/// reset. It also moves when a hard link is added or removed, so a new stamp does not prove damage.
package struct FileStamp: Equatable, Sendable {
    private static let nanosecondsPerSecond: Int64 = 1_000_000_000

    private let device: UInt64
    let inode: UInt64
    let byteCount: UInt64
    /// Both times are in nanoseconds since 1970.
    private let modified: Int64
    private let changed: Int64

    package init(_ status: stat) {
        device = UInt64(status.st_dev)
        inode = UInt64(status.st_ino)
        byteCount = UInt64(clamping: status.st_size)
        modified = Self.nanoseconds(status.st_mtim)
        changed = Self.nanoseconds(status.st_ctim)
    }

    /// Does not follow a symbolic link.
    package init?(fileAt path: String) {
        var status = stat()
        guard lstat(path, &status) == 0 else { return nil }
        self.init(status)
    }

    package init?(descriptor: CInt) {
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { return nil }
        self.init(status)
    }

    package var encoded: [UInt8] {
        var writer = WireWriter(reserving: 40)
        for word in words { writer.u64(word) }
        return writer.bytes
    }

    /// A summary (FNV-1a over words) that differs whenever a single field does.
    var checksum: UInt64 { words.reduce(0) { ($0 ^ $1) &* 0x100_0000_01b3 } }

    /// Whether a write now could leave the modification time unchanged, because file systems round
    /// times by up to 2 s.
    var isRecent: Bool { (modified / Self.nanosecondsPerSecond &- Int64(time(nil))).magnitude <= 2 }

    /// Whether nothing but the change time has moved, as it does with a link, name or mode.
    func isUnwritten(since earlier: FileStamp) -> Bool {
        inode == earlier.inode && byteCount == earlier.byteCount && modified == earlier.modified
    }

    private var words: [UInt64] {
        [device, inode, byteCount, UInt64(bitPattern: modified), UInt64(bitPattern: changed)]
    }

    private static func nanoseconds(_ time: timespec) -> Int64 {
        Int64(time.tv_sec) &* nanosecondsPerSecond &+ Int64(time.tv_nsec)
    }
}
