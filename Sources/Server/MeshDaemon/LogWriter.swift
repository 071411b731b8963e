// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Synchronization

/// Writes log lines on a thread of its own, because the log may be on a disk that hangs.
///
/// The caller waits briefly for its line, so that a crash loses none. Once such a wait has timed
/// out, nobody waits until the backlog is written.
enum LogWriter {
    private struct State {
        var backlog: Int = 0
        var isBlocked: Bool = false
        var dropped: Int = 0
    }

    private static let backlogLimit: Int = 4096
    private static let queue = DispatchQueue(label: "mesh.log")
    private static let state = Mutex(State())

    /// Runs `write` after all earlier lines, or drops it if the backlog is full.
    static func submit(_ write: @escaping @Sendable () -> Void) {
        let (isAccepted, waits): (Bool, Bool) = state.withLock { state in
            let isAccepted: Bool = state.backlog < backlogLimit
            if isAccepted { state.backlog += 1 } else { state.dropped += 1 }
            return (isAccepted, !state.isBlocked)
        }
        guard isAccepted else { return }
        let written = DispatchSemaphore(value: 0)
        queue.async {
            write()
            finishLine()
            written.signal()
        }
        if waits, written.wait(timeout: .now() + .milliseconds(100)) == .timedOut {
            state.withLock { $0.isBlocked = $0.backlog > 0 }
        }
    }

    /// Gives the backlog two seconds. Call this before the process ends or replaces itself.
    static func flush() {
        let written = DispatchSemaphore(value: 0)
        queue.async { written.signal() }
        _ = written.wait(timeout: .now() + .seconds(2))
    }

    private static func finishLine() {
        let dropped: Int = state.withLock { state in
            state.backlog -= 1
            guard state.backlog == 0 else { return 0 }
            state.isBlocked = false
            return exchange(&state.dropped, with: 0)
        }
        if dropped > 0 { report("\(dropped) log lines were lost while the log was blocked") }
    }
}
