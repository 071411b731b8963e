// SPDX-License-Identifier: Apache-2.0

#if canImport(Darwin)
    internal import Darwin
#else
    internal import Glibc
#endif

/// A failed system call.
package struct SystemError: Error, CustomStringConvertible {
    /// The file or program that the call was about.
    package let subject: String
    package let code: Int32

    package init(_ subject: String, code: Int32? = nil) {
        self.code = code ?? errno
        self.subject = subject
    }

    package var cause: String { String(cString: strerror(code)) }
    package var isMissingFile: Bool { code == ENOENT }
    package var description: String { "\(subject): \(cause)" }
}
