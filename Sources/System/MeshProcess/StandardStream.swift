// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// What a program says on its standard output, and on standard error.
///
/// A failed write does not end the process: a server whose log is on a full disk, or whose journal
/// was restarted, must go on.
package enum StandardStream: Int32, Sendable {
    case output = 1
    case errors = 2

    /// Writes bytes.
    ///
    /// - Returns: 0, or why not all could be written, as the system numbers it.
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
                var place = pollfd(fd: rawValue, events: Int16(POLLOUT), revents: 0)
                poll(&place, 1, 1000)
            } else if errno != EINTR {
                return errno
            }
        }
        return 0
    }
}
