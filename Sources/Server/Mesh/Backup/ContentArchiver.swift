// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshBackup
internal import MeshBasics

/// Adds the content directory to a backup, with its links.
///
/// A complete release never changes, so this needs no snapshot. If one is removed while it is read,
/// the backup fails.
struct ContentArchiver {
    private struct Inode: Hashable {
        let device: dev_t
        let number: ino_t
    }

    let archive: PacedArchive
    /// The first archived path of each file that has several hard links.
    private var linked: [Inode: String] = [:]

    init(archive: PacedArchive) { self.archive = archive }

    mutating func add(_ directory: String, as path: String) async throws {
        try await archive.add(ArchiveEntry(path, .directory, mode: 0o755))
        // This order visits a channel's symbolic links, then the directories that they point to,
        // and `.manifests` last. A release that arrives meanwhile thus leaves no dangling link.
        let names = try FileManager.default.contentsOfDirectory(atPath: directory)
            .sorted { ($0.hasPrefix(".") ? 1 : 0, $0) < ($1.hasPrefix(".") ? 1 : 0, $1) }
        for name in names where !Self.isTemporary(name, in: path) {
            try await add(item: "\(directory)/\(name)", as: "\(path)/\(name)")
        }
    }

    /// Only the top levels are checked, because channels and published files may have any name.
    private static func isTemporary(_ name: String, in path: String) -> Bool {
        let depth = path.utf8.count { $0 == UInt8(ascii: "/") }
        if depth == 0 { return name == "lost+found" || name == ".cache" }
        return depth <= 2 && (name.hasSuffix(".part") || name.hasSuffix(".new"))
    }

    private mutating func add(item source: String, as path: String) async throws {
        var status = stat()
        guard lstat(source, &status) == 0 else { throw Self.unreadable(source) }
        switch status.st_mode & S_IFMT {
        case S_IFDIR: try await add(source, as: path)
        case S_IFLNK:
            let target = try FileManager.default.destinationOfSymbolicLink(atPath: source)
            try await archive.add(ArchiveEntry(path, .symbolicLink(target), mode: 0o777))
        case S_IFREG:
            let inode = Inode(device: status.st_dev, number: status.st_ino)
            if let first = linked[inode] {
                try await archive.add(ArchiveEntry(path, .hardLink(first), mode: status.st_mode))
            } else {
                if status.st_nlink > 1 { linked[inode] = path }
                let entry = ArchiveEntry(path, .file(size: status.st_size), mode: status.st_mode)
                try await add(file: source, as: entry)
            }
        default: throw MeshError(.storage, "\(source) is not a file, a directory or a link")
        }
    }

    private func add(file source: String, as entry: ArchiveEntry) async throws {
        let file: SystemFile
        do { file = try SystemFile(source) } catch { throw Self.unreadable(source) }
        try await archive.add(entry) { range in
            let bytes: [UInt8] = try file.read(upTo: range.count)
            guard bytes.count == range.count else { throw Self.unreadable(source) }
            return bytes
        }
    }

    private static func unreadable(_ path: String) -> MeshError {
        MeshError(.storage, "\(path) cannot be read, or was removed during the backup")
    }
}
