// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Tells other processes that a server runs on a data directory, and which ports are its own.
///
/// A claim is a set of byte-range locks on the directory: byte 0 for the server and byte N for port
/// N. Unlike a file, it needs no disk space and cannot outlive the process.
package final class ServerClaim: Sendable {
    /// `F_OFD_GETLK` and `F_OFD_SETLK`, which Glibc hides behind `_GNU_SOURCE`. Classic locks would
    /// be released whenever the process closes any descriptor of the directory.
    private static let getLock: CInt = 36
    private static let setLock: CInt = 37

    private let descriptor: CInt

    /// Holds the claim until it is deinitialized; nil if the directory cannot be opened.
    package init?(directory: String, ports: [Int]) {
        let descriptor = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        self.descriptor = descriptor
        for byte in [0] + ports {
            var lock = Self.lock(F_RDLCK, on: byte)
            _ = fcntl(descriptor, Self.setLock, &lock)
        }
    }

    deinit { close(descriptor) }

    /// Whether a server runs on the directory and, if a port is given, listens on it.
    package static func exists(on directory: String, port: Int = 0) -> Bool {
        let descriptor = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        var lock = lock(F_WRLCK, on: port)
        return fcntl(descriptor, getLock, &lock) == 0 && lock.l_type != Int16(F_UNLCK)
    }

    private static func lock(_ type: CInt, on byte: Int) -> flock {
        flock(l_type: Int16(type), l_whence: Int16(SEEK_SET), l_start: byte, l_len: 1, l_pid: 0)
    }
}
