// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import MeshIdentity

/// A new file is durable only once its folder is synced. These tests make that `fsync` fail.
@Suite struct FolderSyncTests {
    private func write(failingWith code: CInt) throws {
        let path = NSTemporaryDirectory() + "folder-sync-\(UUID())"
        defer { unlink(path) }
        try DataDirectory.write([1], to: path, mode: 0o600) { _ in
            errno = code
            return -1
        }
    }

    @Test(arguments: [EIO, ENOSPC])
    func `a file whose folder fails to sync is not reported as written`(code: CInt) {
        let error = #expect(throws: DirectoryError.self) { try write(failingWith: code) }
        #expect(error?.description.contains("cannot be synced") == true)
    }

    @Test func `a file system that cannot sync folders is accepted`() {
        #expect(throws: Never.self) { try write(failingWith: EINVAL) }
    }
}
