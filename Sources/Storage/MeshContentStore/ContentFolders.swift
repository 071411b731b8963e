// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshIdentity

/// The content store's best-effort file operations. Failures are reported instead of thrown, and a
/// missing file is not a failure.
struct ContentFolders {
    let report: (_ operation: String, any Error) -> Void

    /// The sorted entries of a folder; none if it cannot be read.
    func names(in path: String) -> [String] {
        var names: [String] = []
        attempt("list a content folder", at: path) {
            names = try FileManager.default.contentsOfDirectory(atPath: path)
        }
        return names.sorted()
    }

    /// Removes a file, or a folder with its contents.
    func remove(_ path: String) {
        attempt("remove unused content", at: path) {
            try FileManager.default.removeItem(atPath: path)
        }
    }

    /// Replaces a small file atomically.
    func write(_ text: String, to path: String, as operation: String) {
        do { try DataDirectory.write(Array(text.utf8), to: path, mode: 0o644) } catch {
            report(operation, error)
        }
    }

    func attempt(_ operation: String, at path: String, _ work: () throws -> Void) {
        do { try work() } catch {
            let isAbsent: Bool = access(path, F_OK) != 0 && (errno == ENOENT || errno == ENOTDIR)
            if !isAbsent { report(operation, error) }
        }
    }
}
