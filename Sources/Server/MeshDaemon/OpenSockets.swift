// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc

/// A snapshot of this process's sockets and epoll instances, for closing them on a restart.
struct OpenSockets {
    /// The `/proc` name of each descriptor. It includes the inode, which reveals a reused number.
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
