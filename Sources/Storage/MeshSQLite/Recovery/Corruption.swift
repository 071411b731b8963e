// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import MeshStore

extension Corruption {
    /// SQLite's extended result code `SQLITE_IOERR_SHORT_READ`.
    private static let shortRead = SQLITE_IOERR | 2 << 8

    var error: StoreError { .database(code: SQLITE_CORRUPT, message: cause) }

    /// Returns nil for errors that a rebuild cannot cure, such as a full disk or another schema.
    init?(_ error: StoreError) {
        guard case .database(let code, let message) = error else { return nil }
        if code == Self.shortRead {
            self.init(cause: "the write-ahead log was truncated while in use", hidesLoss: true)
        } else if [SQLITE_CORRUPT, SQLITE_NOTADB].contains(code & 0xff) {
            self.init(cause: message)
        } else {
            return nil
        }
    }
}
