// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshContent
internal import MeshIdentity
internal import MeshStore

/// Creates, reads and writes the files of a release on disk.
enum TreeFile {
    static func makeFolder(_ path: String) throws(StoreError) {
        do {
            try FileManager.default.createDirectory(
                atPath: path, withIntermediateDirectories: true,
                attributes: [.posixPermissions: 0o755])
        } catch { throw .unusable("cannot create \(path): \(causeOfFileError(error))") }
    }

    static func readBytes(_ path: String, _ offset: UInt64, count: Int) -> [UInt8]? {
        let file = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
        guard file >= 0 else { return nil }
        defer { close(file) }
        var done = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
            while done < count, let base = buffer.baseAddress {
                let read = pread(file, base + done, count - done, off_t(offset) + off_t(done))
                guard read > 0 else { break }
                done += read
            }
            filled = done
        }
        return done == count ? bytes : nil
    }

    static func isRegular(_ path: String, size: UInt64) -> Bool {
        var status = stat()
        return lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
            && UInt64(clamping: status.st_size) == size
    }

    /// Leaves a correct mode alone, because `chmod` would invalidate the file's `FileStamp`.
    static func restoreMode(of file: Manifest.File, at path: String) {
        let mode: mode_t = file.isExecutable ? 0o555 : 0o444
        var status = stat()
        if lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG,
            status.st_mode & 0o7777 != mode
        {
            chmod(path, mode)
        }
    }

    /// Creates a file if necessary, makes it writable and sets its size.
    static func makeFile(_ path: String, _ size: UInt64) -> Bool {
        // Without the folder, `open` fails below.
        try? makeFolder(DataDirectory.folder(of: path))
        chmod(path, 0o644)
        let file = open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0o644)
        guard file >= 0 else { return false }
        defer { close(file) }
        // Web servers must be able to read the file, whatever this process's umask.
        fchmod(file, 0o644)
        return ftruncate(file, off_t(size)) == 0
    }

    static func writeBytes(_ bytes: [UInt8], _ path: String, offset: UInt64) -> Bool {
        // The files of a complete tree are read-only, so a repair must first make them writable.
        var file = open(path, O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
        if file < 0, errno == EACCES, chmod(path, 0o644) == 0 {
            file = open(path, O_WRONLY | O_NOFOLLOW | O_CLOEXEC)
        }
        guard file >= 0 else { return false }
        defer { close(file) }
        var done = 0
        return bytes.withUnsafeBytes { buffer in
            while done < bytes.count, let base = buffer.baseAddress {
                let count = pwrite(
                    file, base + done, bytes.count - done, off_t(offset) + off_t(done))
                guard count > 0 else { return false }
                done += count
            }
            return true
        }
    }
}
