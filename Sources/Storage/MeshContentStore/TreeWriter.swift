// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Glibc
internal import MeshContent
internal import MeshCore
internal import MeshIdentity
internal import MeshStore
internal import Synchronization

/// Writes verified chunks into the files of trees, and keeps the files' stamps valid.
///
/// It hands the data to the disk in batches, and waits for one batch before it starts the next. So
/// little is ever dirty, and the database's syncs do not queue behind a whole release.
final class TreeWriter {
    private struct OpenFile {
        let tree: DiskContentStore.Tree
        let index: Int
        let path: String
        let descriptor: CInt
        let stampAtOpening: FileStamp?
        /// Whether every chunk that counts as stored in the file is known to be intact.
        var isTrusted: Bool
    }

    private typealias SyncFileRange = @convention(c) (CInt, Int64, Int64, CUnsignedInt) -> CInt

    private static let batchBytesMax: Int = 4 << 20
    private static let batchFilesMax: Int = 256
    /// `SYNC_FILE_RANGE_WAIT_BEFORE` and `SYNC_FILE_RANGE_WRITE`.
    private static let waitFlag: CUnsignedInt = 1
    private static let writeFlag: CUnsignedInt = 2
    /// Each sync flushes the disk's cache, and the kernel merges concurrent flushes.
    private static let syncThreadsMax: Int = 8
    /// Swift's Glibc module does not export this function.
    private static let syncFileRange: SyncFileRange? = dlsym(nil, "sync_file_range").map {
        unsafeBitCast($0, to: SyncFileRange.self)
    }

    private let stamps: StampTable
    private var current: OpenFile?
    private var dirtyPaths: [String] = []
    private var dirtyBytes: Int = 0
    private var pathsInFlight: [String] = []
    /// The `errno` of the last call that failed to open or write a file.
    var lastError: CInt = 0

    init(stamps: StampTable) { self.stamps = stamps }

    deinit { closeFile() }

    var isFileTrusted: Bool { current?.isTrusted == true }

    /// Makes a file the current one. If necessary, this creates it and corrects its size.
    func openFile(_ index: Int, of tree: DiskContentStore.Tree) -> Bool {
        if let current, current.tree === tree, current.index == index { return true }
        closeFile()
        let path: String = tree.filePath(index)
        let flags: CInt = O_WRONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC
        var descriptor: CInt = open(path, flags, 0o644)
        if descriptor < 0 {
            // A file under repair is read-only, or has lost its folder.
            if errno == EACCES { chmod(path, 0o644) }
            // Without the folder, `open` fails again.
            try? TreeFile.makeFolder(DataDirectory.folder(of: path))
            descriptor = open(path, flags, 0o644)
        }
        guard descriptor >= 0 else { return fail() }
        let byteCount: UInt64 = tree.layout.manifest.files[index].byteCount
        var stamp = FileStamp(descriptor: descriptor)
        if stamp?.byteCount != byteCount {
            guard ftruncate(descriptor, off_t(byteCount)) == 0 else {
                defer { close(descriptor) }
                return fail()
            }
            stamp = FileStamp(descriptor: descriptor)
        }
        current = OpenFile(
            tree: tree, index: index, path: path, descriptor: descriptor, stampAtOpening: stamp,
            isTrusted: stamps.vouches(for: stamp, content: tree.layout.fileHashes[index]))
        return true
    }

    /// Declares that the caller has checked the current file, unless it has changed meanwhile.
    func trustFile() {
        guard let file = current else { return }
        current?.isTrusted = FileStamp(descriptor: file.descriptor) == file.stampAtOpening
    }

    /// Stamps the current file. Until then, another program's write to it would go unnoticed.
    func closeFile() {
        guard let file = current else { return }
        current = nil
        defer { close(file.descriptor) }
        var status = stat()
        guard file.isTrusted, fstat(file.descriptor, &status) == 0 else { return }
        if FileStamp(status).isRecent {
            // Backdating makes even a write within this clock tick move the stamp. A fixed date
            // would too, but web servers that read these files derive their entity tags from it.
            status.st_mtim.tv_sec -= 4
            futimens(file.descriptor, [status.st_atim, status.st_mtim])
        }
        stamps.record(
            FileStamp(descriptor: file.descriptor), content: file.tree.layout.fileHashes[file.index]
        )
    }

    func write(_ bytes: [UInt8], at position: Layout.Position, of tree: DiskContentStore.Tree)
        -> Bool
    {
        guard openFile(position.file, of: tree), let file = current else { return false }
        guard TreeFile.write(bytes, to: file.descriptor, offset: position.offset)
        else { return fail() }
        if dirtyPaths.last != file.path { dirtyPaths.append(file.path) }
        dirtyBytes += bytes.count
        let isBatchFull: Bool =
            dirtyBytes >= Self.batchBytesMax || dirtyPaths.count >= Self.batchFilesMax
        return !isBatchFull || writeBack()
    }

    /// Makes files and folders durable.
    func sync(_ paths: [String]) throws(StoreError) {
        closeFile()
        guard writeBack() else { throw .unusable("the disk failed to write a release's files") }
        let failure = Mutex<String?>(nil)
        let group = DispatchGroup()
        let threadCount: Int = min(Self.syncThreadsMax, paths.count)
        for first in 0..<threadCount {
            DispatchQueue(label: "mesh.content.sync").async(group: group) { [stamps] in
                for index in stride(from: first, to: paths.count, by: threadCount) {
                    do throws(StoreError) { try TreeFile.sync(paths[index]) } catch {
                        Self.distrust(paths[index], in: stamps)
                        return failure.withLock { $0 = "\(error)" }
                    }
                }
            }
        }
        group.wait()
        if let reason = failure.withLock({ $0 }) { throw .unusable(reason) }
    }

    /// Returns false if the disk failed to write the previous batch.
    private func writeBack() -> Bool {
        let failed: [String] = pathsInFlight.filter { !flush($0, Self.waitFlag) }
        // Waiting for these files reports their errors.
        for path in dirtyPaths { _ = flush(path, Self.writeFlag) }
        pathsInFlight = dirtyPaths
        dirtyPaths = []
        dirtyBytes = 0
        for path in failed {
            closeFile()
            Self.distrust(path, in: stamps)
        }
        return failed.isEmpty
    }

    /// A file that has moved, or a system without the call, is no failure: `sync` still follows.
    private func flush(_ path: String, _ flag: CUnsignedInt) -> Bool {
        let descriptor: CInt = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
        guard descriptor >= 0 else { return true }
        defer { close(descriptor) }
        guard let call = Self.syncFileRange, call(descriptor, 0, 0, flag) != 0 else { return true }
        return ![EIO, ENOSPC, EDQUOT].contains(errno) || fail()
    }

    private func fail() -> Bool {
        lastError = errno
        return false
    }

    /// The kernel reports a failed write only once, and keeps the lost bytes in its cache. So the
    /// file must be hashed again, as the disk has it.
    private static func distrust(_ path: String, in stamps: StampTable) {
        stamps.forget(fileAt: path)
        let descriptor: CInt = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
        guard descriptor >= 0 else { return }
        posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED)
        close(descriptor)
    }
}
