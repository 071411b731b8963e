// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshIdentity
internal import MeshMembership

extension ServerReport.Disk {
    /// Measures the file system of a directory; nil if the system cannot tell.
    ///
    /// The blocks that are reserved for root do not count as free.
    init?(at path: String) {
        var disk = statvfs()
        guard statvfs(path, &disk) == 0 else { return nil }
        let block = UInt64(disk.f_frsize)
        let (total, overflow) = UInt64(disk.f_blocks).multipliedReportingOverflow(by: block)
        guard !overflow, disk.f_bavail <= disk.f_blocks else { return nil }
        let isFull: Bool = DiskProbe.lacksInodes(free: disk.f_favail, total: disk.f_files)
        self.init(free: isFull ? 0 : UInt64(disk.f_bavail) * block, total: total)
    }
}
