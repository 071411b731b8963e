// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Detects that a virtual machine was restored from a snapshot. It reads a page that the hypervisor
/// shares with its guest, as laid out in Linux's `vmclock-abi.h`.
package final class VMClock: Sendable {
    private static let byteCount: Int = 112
    private static let flagsOffset: Int = 24
    private static let generationOffset: Int = 104
    private static let hasGenerationFlag: UInt64 = 1 << 8

    private let descriptor: Int32

    /// Returns nil if there is no such device.
    package init?(path: String) throws(StoreError) {
        let file: Int32 = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        if file < 0, errno == ENOENT { return nil }
        if file < 0 { throw .unusable("\(path): \(String(cString: strerror(errno)))") }
        descriptor = file
    }

    deinit { close(descriptor) }

    /// This changes whenever the machine is loaded from a snapshot. It is nil if the hypervisor
    /// does not count that.
    var restoreCount: UInt64? {
        var page: [UInt8] = Array(repeating: 0, count: Self.byteCount)
        guard pread(descriptor, &page, page.count, 0) == page.count, page.starts(with: "VCLK".utf8),
            UInt64(littleEndianBytes: Array(page[Self.flagsOffset...])) & Self.hasGenerationFlag
                != 0
        else { return nil }
        return UInt64(littleEndianBytes: Array(page[Self.generationOffset...]))
    }
}
