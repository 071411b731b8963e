// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshCore

/// Keeps the received parts of unfinished patches across restarts, one file for each patch. The
/// files are not synced, because their reader tolerates a torn end and verifies the result.
struct PatchFiles {
    static let countMax: Int = 32
    /// A patch is smaller than its target, which has at most 4 MiB.
    static let fileBytesMax: Int = 8 << 20
    static let ageSecondsMax: Int = 30 * 86_400

    let folder: String
    let folders: ContentFolders

    func read(_ name: Digest) -> [UInt8]? {
        guard let data = FileManager.default.contents(atPath: "\(folder)/\(name)"), !data.isEmpty
        else { return nil }
        return Array(data)
    }

    /// Appends all of the bytes or none.
    func append(_ bytes: [UInt8], to name: Digest) -> Bool {
        let path: String = "\(folder)/\(name)"
        if access(path, F_OK) != 0 {
            trim(to: Self.countMax - 1)
            // Without the folder, `open` fails below.
            try? TreeFile.makeFolder(folder)
        }
        let descriptor: CInt = open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        let end: off_t = lseek(descriptor, 0, SEEK_END)
        guard end >= 0, Int(end) <= Self.fileBytesMax - bytes.count else { return false }
        if TreeFile.write(bytes, to: descriptor, offset: UInt64(end)) { return true }
        if ftruncate(descriptor, end) != 0 { remove(name) }
        return false
    }

    func remove(_ name: Digest) { folders.remove("\(folder)/\(name)") }

    /// Removes the expired files, and the least recently written ones beyond `count`.
    func trim(to count: Int = countMax) {
        var files: [(path: String, written: Int)] = []
        TreeFile.forEach(in: folder) { files.append(($0, $1.st_mtim.tv_sec)) }
        files.sort { $0.written > $1.written }
        for (rank, file) in files.enumerated()
        where rank >= count || file.written < time(nil) - Self.ageSecondsMax {
            folders.remove(file.path)
        }
    }
}
