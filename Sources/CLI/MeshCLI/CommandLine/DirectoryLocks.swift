// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshBasics
import Synchronization

/// Makes commands that use the same directory run one after the other.
///
/// The lock is on the directory itself, so it needs no write access and leaves no file behind.
/// The kernel releases it when the process ends.
enum DirectoryLocks {
    private struct Identity: Hashable {
        let device: dev_t
        let inode: ino_t

        init?(_ path: String) {
            var status: stat = stat()
            guard stat(path, &status) == 0 else { return nil }
            device = status.st_dev
            inode = status.st_ino
        }
    }

    private static let descriptors: Mutex<[Identity: CInt]> = Mutex([:])

    /// Waits for the lock, unless this process has it or the directory does not exist.
    static func acquire(_ path: String) {
        guard let identity = Identity(path) else { return }
        descriptors.withLock { held in
            guard held[identity] == nil else { return }
            let descriptor: CInt = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
            if descriptor >= 0, lock(descriptor, of: path) {
                held[identity] = descriptor
                return
            }
            // A file system without locks must not prevent a revocation.
            Console.notice(
                "warning: \(Failure.system("lock", path).message); run one command at a time")
            if descriptor >= 0 { close(descriptor) }
        }
    }

    static func release(_ path: String) {
        guard let identity = Identity(path),
            let descriptor = descriptors.withLock({ $0.removeValue(forKey: identity) })
        else { return }
        close(descriptor)
    }

    private static func lock(_ descriptor: CInt, of path: String) -> Bool {
        if flock(descriptor, LOCK_EX | LOCK_NB) == 0 { return true }
        guard errno == EWOULDBLOCK else { return false }
        Console.report(
            "waiting for another command that is using \(path); if it is at a prompt, answer that or end it"
        )
        if let process = holder(of: path) {
            Console.report(
                "it is process \(process) (to see it: ps -f \(process); to end it: kill \(process))"
            )
        }
        while flock(descriptor, LOCK_EX) != 0 {
            guard errno == EINTR else { return false }
        }
        return true
    }

    /// The ID of the process that has the lock; nil if it is another user's, or on another host.
    private static func holder(of path: String) -> Substring? {
        guard let identity = Identity(path), let table = try? SystemFile("/proc/locks").read()
        else { return nil }
        for line in String(decoding: table, as: UTF8.self).split(separator: "\n") {
            // A holder's line begins `1: FLOCK ADVISORY WRITE PID MAJOR:MINOR:INODE`.
            let fields: [Substring] = line.split(separator: " ")
            guard fields.count > 5, fields[1] == "FLOCK", fields[5].hasSuffix(":\(identity.inode)")
            else { continue }
            // The listed device may differ from that of `stat`, so the open files decide.
            let folder: String = "/proc/\(fields[4])/fd"
            // Another user's files cannot be listed, so that process stays unnamed.
            let names: [String] = (try? FileManager.default.names(in: folder)) ?? []
            if names.contains(where: { Identity("\(folder)/\($0)") == identity }) {
                return fields[4]
            }
        }
        return nil
    }
}
