// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Why a server or a mesh could not be set up.
package struct SetupError: Error, CustomStringConvertible {
    /// The cause and, where there is one, the next step.
    package let description: String

    package init(_ description: String) { self.description = description }

    package init(_ subject: String, errno code: CInt) {
        description = "\(subject): \(String(cString: strerror(code)))"
    }
}
