// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc

extension DataDirectory {
    /// Holds the directory for this process until the lock is released.
    package final class Lock: Sendable {
        private let descriptor: CInt

        fileprivate init(_ descriptor: CInt) { self.descriptor = descriptor }

        deinit { close(descriptor) }

        package func release() { _ = flock(descriptor, LOCK_UN) }
    }

    /// Locks the directory, or names the process that has it. A read-only disk can be locked too.
    package func lock() throws -> Lock {
        var descriptor: CInt = open(lockFile, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        let code: CInt = errno
        if descriptor < 0, code != EACCES { descriptor = open(lockFile, O_RDONLY | O_CLOEXEC) }
        guard descriptor >= 0 else {
            throw DirectoryError.unusable(
                "\(lockFile) cannot be opened: \(String(cString: strerror(code)))")
        }
        guard flock(descriptor, LOCK_EX | LOCK_NB) == 0 else {
            let holder = FileManager.default.contents(atPath: lockFile) ?? Data()
            close(descriptor)
            throw DirectoryError.inUse(pid: String(decoding: holder, as: UTF8.self))
        }
        ftruncate(descriptor, 0)
        let pid = Array("\(getpid())".utf8)
        _ = pid.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
        return Lock(descriptor)
    }
}
