// SPDX-License-Identifier: Apache-2.0

#if canImport(Darwin)
    internal import Darwin
#else
    internal import Glibc
#endif

/// An error of a file, which may have been caused by a full disk or an exceeded quota.
package protocol FileFailure: Error {
    var isOutOfSpace: Bool { get }
}

/// A failed system call.
package struct SystemError: FileFailure, CustomStringConvertible {
    /// The file or program that the call was about.
    package let subject: String
    package let code: Int32

    package init(_ subject: String, code: Int32? = nil) {
        self.code = code ?? errno
        self.subject = subject
    }

    package static func meansNoSpace(_ code: Int32) -> Bool { code == ENOSPC || code == EDQUOT }

    package var cause: String { String(cString: strerror(code)) }
    package var isMissingFile: Bool { code == ENOENT }
    package var isOutOfSpace: Bool { Self.meansNoSpace(code) }
    package var description: String { "\(subject): \(cause)" }
}
