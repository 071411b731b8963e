// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshContentStore
internal import MeshIdentity

/// The files of a directory with their stamps, to detect changes while it is published.
struct FolderSnapshot {
    struct File {
        let path: String
        let stamp: FileStamp
        let size: UInt64
        let isExecutable: Bool
        let isPrivate: Bool
        /// The change time, which also moves when a copy preserves the modification time.
        let changed: Double

        fileprivate init(path: String, _ status: stat) {
            self.path = path
            stamp = FileStamp(status)
            size = UInt64(clamping: status.st_size)
            isExecutable = status.st_mode & S_IXUSR != 0
            isPrivate = status.st_mode & S_IROTH == 0
            changed = Double(status.st_ctim.tv_sec) + Double(status.st_ctim.tv_nsec) / 1e9
        }

        /// How long the file must have been left alone. Copies of large files pause for longer.
        var quietSeconds: Double { size >= 1 << 20 ? 2 : 0.25 }
    }

    private let root: String
    private let options: FolderOptions
    /// The files in the order of their paths' bytes.
    private(set) var files: [File] = []
    private(set) var excluded: [String] = []

    /// Lists regular files only. Symbolic links are refused or left out.
    init(_ root: String, _ options: FolderOptions) throws {
        self.root = root
        self.options = options
        var status = stat()
        guard stat(root, &status) == 0, status.st_mode & S_IFMT == S_IFDIR else {
            throw Failure("\(root) is not a readable directory")
        }
        var folders = [""]
        while let folder = folders.popLast() {
            let names: [String]
            do {
                names = try FileManager.default.contentsOfDirectory(
                    atPath: folder.isEmpty ? root : "\(root)/\(folder)")
            } catch {
                throw Failure("cannot read \(root)/\(folder): \(causeOfFileError(error))")
            }
            for name in names {
                let path = folder.isEmpty ? name : "\(folder)/\(name)"
                guard !options.excludes(name) else {
                    excluded.append(path)
                    continue
                }
                guard lstat("\(root)/\(path)", &status) == 0 else {
                    throw Failure.system("read", "\(root)/\(path)")
                }
                switch status.st_mode & S_IFMT {
                case S_IFDIR: folders.append(path)
                case S_IFREG: files.append(File(path: path, status))
                case S_IFLNK where options.skipLinks: break
                case S_IFLNK:
                    throw Failure(
                        "'\(path)' is a symbolic link, which a release cannot contain; replace it with a copy, or pass --skip-links"
                    )
                default:
                    throw Failure("'\(path)' is not a regular file or a directory; remove it")
                }
            }
        }
        files.sort { $0.path.utf8.lexicographicallyPrecedes($1.path.utf8) }
    }

    /// Waits until the newest file has been left alone for a moment, so that `check` catches a
    /// writer that it cannot see, such as one on another machine.
    func waitUntilQuiet() async throws {
        let now = Date().timeIntervalSince1970
        let waits = files.map { $0.quietSeconds - abs(now - $0.changed) }
        if let wait = waits.max(), wait > 0 { try await Task.sleep(for: .seconds(wait)) }
    }

    /// Fails if a file has changed, appeared or vanished since, or is open for writing, such as a
    /// stalled copy. It sees only the processes that this user may inspect.
    func check(cache: ChunkCache) throws {
        let writer = openForWriting()
        // A write that is under way, or goes through `mmap`, need not move the stamp again.
        if writer != nil { cache.remove() }
        let changes: [String] = changes(to: try FolderSnapshot(root, options).files)
        let advice = "nothing was published; publish again when \(root) is complete"
        if let first = changes.min() {
            let more = changes.count > 1 ? " (and \(changes.count - 1) more)" : ""
            throw Failure("\(first)\(more) while the directory was being read; \(advice)")
        }
        if let (path, process) = writer {
            throw Failure("'\(path)' is still being written by process \(process); \(advice)")
        }
    }

    private func changes(to current: [File]) -> [String] {
        var changes: [String] = []
        var rest: ArraySlice<File> = current[...]
        // Paths are compared as bytes, because strings equate different Unicode forms.
        for file in files {
            while let new = rest.first, new.path.utf8.lexicographicallyPrecedes(file.path.utf8) {
                changes.append("'\(rest.removeFirst().path)' appeared")
            }
            if rest.first?.path.utf8.elementsEqual(file.path.utf8) != true {
                changes.append("'\(file.path)' vanished")
            } else if rest.removeFirst().stamp != file.stamp {
                changes.append("'\(file.path)' changed")
            }
        }
        return changes + rest.map { "'\($0.path)' appeared" }
    }

    /// Searches `/proc` for a process that has one of the files open for writing.
    private func openForWriting() -> (path: String, process: String)? {
        guard let resolved = realpath(root, nil) else { return nil }
        defer { free(resolved) }
        let prefix = Array("\(String(cString: resolved))/".utf8)
        var target = [UInt8](repeating: 0, count: Int(PATH_MAX))
        func names(_ path: String) -> [String] {
            // Processes end and deny access at any time, which only hides them from this check.
            (try? FileManager.default.contentsOfDirectory(atPath: path)) ?? []
        }
        for process in names("/proc") where Int(process) != nil {
            for descriptor in names("/proc/\(process)/fd") {
                let link = "/proc/\(process)/fd/\(descriptor)"
                let count = readlink(link, &target, target.count)
                var status = stat()
                // The mode of the link is the mode in which the file was opened.
                guard count > prefix.count, target.starts(with: prefix),
                    lstat(link, &status) == 0, status.st_mode & S_IWUSR != 0,
                    let file = files.first(where: {
                        $0.path.utf8.elementsEqual(target[prefix.count..<count])
                    })
                else { continue }
                return (file.path, process)
            }
        }
        return nil
    }
}
