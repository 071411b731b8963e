// SPDX-License-Identifier: Apache-2.0

import Glibc
import MeshBasics
import MeshProcess
import Synchronization

/// Receives SIGTERM and SIGINT with a plain handler, which remembers the request until the server
/// can act on it. A ServiceLifecycle group would miss a signal that arrives before it has started.
package enum ShutdownSignals {
    private static let signals = [SIGTERM, SIGINT]
    private static let received = Atomic(false)
    /// The end of the pipe through which the handler wakes the waiting thread.
    private static let wakeUp = Atomic<Int32>(-1)

    static var wasReceived: Bool { received.load(ordering: .sequentiallyConsistent) }

    package static func exitImmediately() {
        for number in signals { signal(number) { _ in _exit(0) } }
    }

    /// Handles the signals from now on. The stream finishes at the first one.
    static func listen() throws -> AsyncStream<Void> {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { throw SystemError("cannot create a pipe") }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        wakeUp.store(ends[1], ordering: .sequentiallyConsistent)
        for number in signals { signal(number) { _ in ShutdownSignals.handle() } }
        let (stream, continuation) = AsyncStream.makeStream(of: Void.self)
        try DetachedThread.start { [reader = ends[0]] in
            // A reload calls `exec` with the signals blocked, and every thread inherits that mask.
            mask(SIG_UNBLOCK, signals)
            var byte: UInt8 = 0
            while read(reader, &byte, 1) < 0, errno == EINTR {}
            continuation.finish()
        }
        return stream
    }

    /// Blocks the signals and SIGHUP in this thread, whose mask an exec keeps.
    static func block() { mask(SIG_BLOCK, signals + [SIGHUP]) }

    private static func handle() {
        guard !received.exchange(true, ordering: .sequentiallyConsistent) else { return }
        var byte: UInt8 = 0
        _ = write(wakeUp.load(ordering: .sequentiallyConsistent), &byte, 1)
    }

    private static func mask(_ how: Int32, _ numbers: [Int32]) {
        var set = sigset_t()
        sigemptyset(&set)
        for number in numbers { sigaddset(&set, number) }
        pthread_sigmask(how, &set, nil)
    }
}
