// SPDX-License-Identifier: Apache-2.0

import Glibc

/// Waits on its own thread, so that the actor which reads a socket stays responsive.
actor SocketWatcher {
    struct Pause {
        /// Input on this socket ends the pause early. A negative number means that there is none.
        var socket: Int32 = -1
        let milliseconds: Int32
    }

    private let executor: BlockingExecutor = BlockingExecutor("socket-watcher")
    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    func wait(_ pause: Pause) {
        // A busy database sends a message after each commit, so a short delay saves many wake-ups.
        if pause.socket >= 0 { usleep(5000) }
        var descriptor = pollfd(fd: pause.socket, events: Int16(POLLIN), revents: 0)
        poll(&descriptor, 1, pause.milliseconds)
    }
}
