// SPDX-License-Identifier: Apache-2.0

import Glibc
import Synchronization

/// Remembers a SIGHUP that arrives during a start, which may already have read the settings.
enum ReloadSignal {
    private static let received: Atomic<Bool> = Atomic(false)

    /// Installs a provisional handler. Trapping the signal through libdispatch replaces it.
    static func postpone() {
        signal(SIGHUP) { _ in ReloadSignal.received.store(true, ordering: .sequentiallyConsistent) }
    }

    static func raiseIfPostponed() {
        if received.exchange(false, ordering: .sequentiallyConsistent) { kill(getpid(), SIGHUP) }
    }
}
