// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import Synchronization

/// Reports readiness and status to systemd, and feeds its watchdog (sd_notify(3)).
package enum ServiceManager {
    /// Long enough for an encrypted server to ask a peer for its key twice, ten seconds apart.
    private static let unlockGrace = Duration.seconds(15)
    /// A disk may stall for this many watchdog periods before the watchdog is starved. A restart
    /// cures few stalls, and would interrupt the content that is still being served.
    private static let toleratedStallPeriods: Int = 2
    /// Opened once, so that a process without spare descriptors is not taken for dead.
    private static let notifier: CInt = socket(
        AF_UNIX, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
    private static let whileLocked = Mutex<Task<Void, Never>?>(nil)

    static func notifyReady() { notify("READY=1\nSTATUS=") }

    /// Reports that the node waits for its key or its lease, which may take indefinitely.
    ///
    /// The start counts as complete after `unlockGrace`, so that a locked server blocks neither the
    /// boot nor a package upgrade. That arms the watchdog, which is fed until `watch` takes over.
    package static func notifyWaiting(_ status: String) {
        notify("STATUS=\(status)")
        whileLocked.withLock { task in
            guard task == nil else { return }
            task = Task {
                do { try await Task.sleep(for: unlockGrace) } catch { return }
                notify("READY=1")
                await feedWatchdog { .zero }
            }
        }
    }

    /// Feeds the watchdog while the node responds and its disk has not hung for long.
    ///
    /// - Parameter probe: waits for the engine, and returns how long the disk has been stalled.
    static func watch(_ probe: @escaping @Sendable () async -> Duration) -> Task<Void, Never> {
        whileLocked.withLock { $0.take()?.cancel() }
        return Task { await feedWatchdog(after: probe) }
    }

    private static func feedWatchdog(after probe: @Sendable () async -> Duration) async {
        let text: String? = ProcessInfo.processInfo.environment["WATCHDOG_USEC"]
        guard let limit = text.flatMap({ Int64($0) }), limit > 0 else { return }
        let period: Duration = .microseconds(limit)
        while !Task.isCancelled {
            if await probe() < period * toleratedStallPeriods { notify("WATCHDOG=1") }
            try? await Task.sleep(for: period / 3)
        }
    }

    private static func notify(_ message: String) {
        guard let path = ProcessInfo.processInfo.environment["NOTIFY_SOCKET"] else { return }
        UnixDatagram.send(message, to: path, by: notifier)
    }
}
