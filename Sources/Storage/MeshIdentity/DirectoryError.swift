// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics

/// Why a data directory or a key file cannot be used.
package enum DirectoryError: Error, Hashable, CustomStringConvertible {
    /// Another process holds the directory's lock.
    case inUse(pid: String)
    /// A file is missing, corrupt, unwritable or readable by others.
    case unusable(String)

    /// The problem, followed by the cause in `errno`.
    static func system(_ problem: String) -> DirectoryError { .unusable("\(SystemError(problem))") }

    package var description: String {
        switch self {
        case .inUse(let pid): "the data directory is in use by process \(pid)"
        case .unusable(let reason): reason
        }
    }
}
