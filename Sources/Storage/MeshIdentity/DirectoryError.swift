// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics

/// Why a data directory or a key file cannot be used.
package enum DirectoryError: Error, Hashable, CustomStringConvertible {
    /// Another process holds the directory's lock.
    case inUse(pid: String)
    /// A file is missing, corrupt, unwritable or readable by others.
    case unusable(String)

    /// The problem, followed by the cause in `errno`. A full disk makes no directory unusable.
    static func system(_ problem: String) -> any Error {
        let error = SystemError(problem)
        return error.isOutOfSpace ? error : DirectoryError.unusable("\(error)")
    }

    package var description: String {
        switch self {
        case .inUse(let pid): "the data directory is in use by process \(pid)"
        case .unusable(let reason): reason
        }
    }
}
