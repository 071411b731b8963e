// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc

/// The sockets and epoll instances of this process at one moment.
struct OpenSockets {
    /// The name of a socket includes its inode, which tells it from a later one with its number.
    private var names: [CInt: String] = [:]

    init() throws {
        let (files, folder): (FileManager, String) = (.default, "/proc/self/fd/")
        for entry in try files.contentsOfDirectory(atPath: folder) {
            guard let descriptor = CInt(entry),
                // A descriptor may have been closed since it was listed.
                let name = try? files.destinationOfSymbolicLink(atPath: folder + entry),
                name.hasPrefix("socket:") || name == "anon_inode:[eventpoll]"
            else { continue }
            names[descriptor] = name
        }
    }

    /// SwiftNIO leaves its descriptors inheritable. A connection that was accepted but has not yet
    /// reached its event loop would stay open after an exec, and never get a response.
    ///
    /// - Parameter inherited: these stay open, because a parent may take their closing for the end
    ///   of this process. Foundation's `Process` does, and then stops watching all its children.
    func closeOnExec(except inherited: OpenSockets) {
        for (descriptor, name) in names where inherited.names[descriptor] != name {
            _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        }
    }
}
