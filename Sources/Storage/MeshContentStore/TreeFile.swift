// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshBasics
internal import MeshContent
internal import MeshCore
internal import MeshIdentity
internal import MeshStore

/// Creates, reads and writes the files of a release on disk.
enum TreeFile {
    enum ChunkRead {
        case intact([UInt8])
        case damaged
        /// The process is out of descriptors or memory, so the chunk may well be intact.
        case unavailable

        var bytes: [UInt8]? { if case .intact(let bytes) = self { bytes } else { nil } }
    }

    static func makeFolder(_ path: String) throws(StoreError) {
        do {
            try FileManager.default.createDirectory(
                atPath: path, withIntermediateDirectories: true,
                attributes: [.posixPermissions: 0o755])
        } catch { throw .unusable("cannot create \(path): \(causeOfFileError(error))") }
    }

    /// Visits the regular files below a path, without following symbolic links.
    static func forEach(in path: String, _ visit: (String, stat) -> Void) {
        var status = stat()
        guard lstat(path, &status) == 0 else { return }
        if status.st_mode & S_IFMT == S_IFREG { visit(path, status) }
        guard status.st_mode & S_IFMT == S_IFDIR else { return }
        // A folder that cannot be listed frees no space, and its removal reports the error.
        for name in (try? FileManager.default.contentsOfDirectory(atPath: path)) ?? [] {
            forEach(in: "\(path)/\(name)", visit)
        }
    }

    static func read(_ chunk: Manifest.Chunk, at path: String, offset: UInt64) -> ChunkRead {
        errno = 0
        guard let bytes = readBytes(path, offset, count: Int(chunk.byteCount)) else {
            return [EMFILE, ENFILE, ENOMEM, EINTR].contains(errno) ? .unavailable : .damaged
        }
        return Manifest.id(of: bytes) == chunk.id ? .intact(bytes) : .damaged
    }

    private static func readBytes(_ path: String, _ offset: UInt64, count: Int) -> [UInt8]? {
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
        status(ofRegularFile: path).map { UInt64(clamping: $0.st_size) } == size
    }

    /// Leaves a correct mode alone, because `chmod` would invalidate the file's `FileStamp`.
    static func restoreMode(of file: Manifest.File, at path: String) {
        let mode: mode_t = file.isExecutable ? 0o555 : 0o444
        if let status = status(ofRegularFile: path), status.st_mode & 0o7777 != mode {
            chmod(path, mode)
        }
    }

    /// Frees the end of a file that is about to be removed, unless another tree shares the file.
    static func shorten(_ path: String, to size: UInt64) {
        if status(ofRegularFile: path)?.st_nlink == 1 { truncate(path, off_t(size)) }
    }

    private static func status(ofRegularFile path: String) -> stat? {
        var status = stat()
        return lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG ? status : nil
    }

    static func sync(_ path: String) throws(StoreError) {
        let handle = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
        guard handle >= 0 else { throw .unusable("\(path) cannot be opened") }
        defer { close(handle) }
        do throws(SystemError) { try DiskSync.file(handle, at: path) } catch {
            throw .unusable("\(path) cannot be synced: \(error.cause)")
        }
    }

    static func write(_ bytes: [UInt8], to file: CInt, offset: UInt64) -> Bool {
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
