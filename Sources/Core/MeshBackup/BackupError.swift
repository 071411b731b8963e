// SPDX-License-Identifier: Apache-2.0

/// Why the bytes of a backup were refused.
package enum BackupError: Error, Hashable, CustomStringConvertible {
    case notABackup
    case truncated
    /// The input was modified. The text says which check failed.
    case corrupt(String)
    case newerFormat
    /// The key of an encrypted backup cannot be recovered, and why.
    case locked(String)

    /// A message that follows the file's name.
    package var description: String {
        switch self {
        case .notABackup: "is not a Holdfast backup"
        case .truncated: "is truncated"
        case .corrupt(let detail): "is corrupt: \(detail)"
        case .newerFormat: "has a newer format; use the meshctl of the release that made it"
        case .locked(let reason): "cannot be decrypted: \(reason)"
        }
    }
}
