// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc

/// The development meshes of this user, so that `meshctl` finds one without flags.
///
/// Each entry is named after a process ID, which a reload keeps. It is the temporary data itself,
/// or a symbolic link to a directory that the user chose.
package struct DevRegistry: Sendable {
    private let path: String

    package init() {
        let chosen: String = ProcessInfo.processInfo.environment["TMPDIR"] ?? ""
        path = "\(chosen.hasPrefix("/") ? chosen : "/tmp")/holdfast-dev-\(geteuid())"
    }

    /// The meshes with at least one running node.
    package var running: [DevDirectory] {
        let paths: [String] = entries.map(entry).map {
            // An entry that is no link is the temporary directory itself.
            (try? FileManager.default.destinationOfSymbolicLink(atPath: $0)) ?? $0
        }
        return Set(paths).sorted().map(DevDirectory.init).filter {
            $0.exists && $0.runningNode != nil
        }
    }

    /// Adds this process's mesh, and removes the entries of processes that were killed.
    ///
    /// - Parameter data: the directory that the user chose; nil for a temporary one.
    package func register(data: String?) throws -> DevDirectory {
        guard mkdir(path, 0o700) == 0 || errno == EEXIST else {
            throw SetupError("cannot create \(path) (set $TMPDIR)", errno: errno)
        }
        guard isPrivate else {
            throw SetupError("\(path) is not private to this user; remove it or set $TMPDIR")
        }
        for process in entries
        where kill(process, 0) != 0 && DevDirectory(entry(process)).runningNode == nil {
            remove(process)
        }
        let own: String = entry(getpid())
        guard let data else {
            unlink(own)
            return DevDirectory(own)
        }
        let absolute: String = URL(fileURLWithPath: data).path
        unregister()
        try FileManager.default.createSymbolicLink(atPath: own, withDestinationPath: absolute)
        return DevDirectory(absolute)
    }

    /// Removes this process's entry, and with it any temporary data.
    package func unregister() { remove(getpid()) }

    private func remove(_ process: pid_t) {
        if unlink(entry(process)) != 0 {
            // An entry that stays is ignored, because no node runs in it.
            try? FileManager.default.removeItem(atPath: entry(process))
        }
    }

    private func entry(_ process: pid_t) -> String { "\(path)/\(process)" }

    private var entries: [pid_t] {
        guard isPrivate else { return [] }
        // The registry is a convenience: without it, meshctl needs the address.
        let names: [String] = (try? FileManager.default.contentsOfDirectory(atPath: path)) ?? []
        return names.compactMap { pid_t($0) }
    }

    /// Any user can create the path first, and must not be able to redirect `meshctl` that way.
    private var isPrivate: Bool {
        var status = stat()
        return lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
            && status.st_uid == geteuid() && status.st_mode & 0o077 == 0
    }
}
