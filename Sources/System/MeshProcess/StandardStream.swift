// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Unbuffered standard output and standard error.
///
/// A failed write does not end the process: a server must survive a full log disk or a restart of
/// the journal.
package enum StandardStream: Int32, Sendable {
    case output = 1
    case errors = 2

    /// Writes all the bytes, and returns 0 or the `errno` of the failure.
    @discardableResult
    package func write(_ bytes: some Sequence<UInt8>) -> Int32 {
        let bytes = Array(bytes)
        var written = 0
        while written < bytes.count {
            let count = bytes[written...].withUnsafeBytes {
                Glibc.write(rawValue, $0.baseAddress, $0.count)
            }
            if count > 0 {
                written += count
            } else if errno == EAGAIN {
                var descriptor = pollfd(fd: rawValue, events: Int16(POLLOUT), revents: 0)
                poll(&descriptor, 1, 1000)
            } else if errno != EINTR {
                return errno
            }
        }
        return 0
    }
}
