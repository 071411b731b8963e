// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshBasics

/// A failure that SQLite reported.
public struct SQLError: Error, Equatable, CustomStringConvertible {
    /// The error of every use after `close`.
    public static let closed = SQLError(code: SQLITE_MISUSE, message: "the connection is closed")

    /// The extended result code.
    public let code: Int32
    /// SQLite's explanation, which contains no bound values.
    public let message: String

    /// The result code without its extension, such as `SQLITE_IOERR`.
    public var primaryCode: Int32 { code & 0xff }

    /// The code and the message.
    public var description: String { "SQLite error \(code): \(message)" }
}

extension SQLError: FileFailure {
    package var isOutOfSpace: Bool { primaryCode == SQLITE_FULL }
}
