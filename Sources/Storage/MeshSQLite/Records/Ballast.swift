// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshStore

/// A file that reserves disk space, so that the server can start on a full disk.
///
/// SQLite needs some space for its write-ahead log and that log's index even to read.
struct Ballast {
    /// This is many times what one start needs.
    static let byteCount: off_t = 1 << 20
    /// Space is released in pieces. Writes would fill any surplus, leaving none for the next start.
    private static let pieceByteCount: off_t = 32 << 10

    let path: String

    /// Grows the file to `byteCount`, or as far as the disk allows.
    func reserve() {
        let file = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        guard file >= 0 else { return }
        defer { close(file) }
        var size = lseek(file, 0, SEEK_END)
        while size < Self.byteCount, posix_fallocate(file, size, Self.pieceByteCount) == 0 {
            size += Self.pieceByteCount
        }
    }

    /// Returns false if there is nothing left to release.
    private func releasePiece() -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_size > 0
            && truncate(path, max(0, status.st_size - Self.pieceByteCount)) == 0
    }

    /// Runs `open`. While it fails for lack of space, releases a piece and retries.
    func opening<T>(_ open: () throws -> T) throws -> T {
        do { return try open() } catch {
            guard StoreError(error) == .diskFull, releasePiece() else { throw error }
            return try opening(open)
        }
    }
}
