// SPDX-License-Identifier: Apache-2.0

internal import CSQLite
internal import Glibc
internal import MeshStore

/// A file whose room a start on a full disk can have.
///
/// What is there could be read all the same, but SQLite needs some room for its log and the index
/// of that before it reads anything.
struct Ballast {
    /// Many times what the log and its index need for a start.
    static let byteCount: off_t = 1 << 20
    /// It is given up in such pieces: apps use up what is left over, and the next start needs some.
    private static let pieceByteCount: off_t = 32 << 10

    let path: String

    /// Takes as much of its room as there is.
    func keep() {
        let file = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        guard file >= 0 else { return }
        defer { close(file) }
        var size = lseek(file, 0, SEEK_END)
        while size < Self.byteCount, posix_fallocate(file, size, Self.pieceByteCount) == 0 {
            size += Self.pieceByteCount
        }
    }

    /// - Returns: whether there was a piece to give up.
    private func dropPiece() -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_size > 0
            && truncate(path, max(0, status.st_size - Self.pieceByteCount)) == 0
    }

    /// Opens what needs room, with that of the ballast if there is no other.
    func opening<T>(_ open: () throws -> T) throws -> T {
        do { return try open() } catch {
            let isFull =
                switch StoreError(translating: error) {
                case .diskFull: true
                // The index of the log could not be made.
                case .database(let code, _): code == SQLITE_IOERR | 19 << 8
                default: false
                }
            guard isFull, dropPiece() else { throw error }
            return try opening(open)
        }
    }
}
