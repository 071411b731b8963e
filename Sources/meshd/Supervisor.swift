// SPDX-License-Identifier: Apache-2.0

import Foundation
import Glibc
import Synchronization

/// The service manager that started this process, if one did (sd_notify(3)).
enum Supervisor {
    /// Covers two attempts to dial a keeper, which are ten seconds apart.
    private static let unlockGrace = Duration.seconds(15)
    private static let whileLocked = Mutex<Task<Void, Never>?>(nil)

    /// Tells it that the node serves.
    static func tellReady() { tell("READY=1\nSTATUS=") }

    /// Reports that the node waits for its key or its lease, which may take indefinitely.
    ///
    /// The start counts as complete after `unlockGrace`, so that a locked server blocks neither the
    /// boot nor a package upgrade. That arms the watchdog, which is fed until `watch` takes over.
    static func tellWaiting(_ status: String) {
        tell("STATUS=\(status)")
        whileLocked.withLock { task in
            guard task == nil else { return }
            task = Task {
                do { try await Task.sleep(for: unlockGrace) } catch { return }
                tell("READY=1")
                await feedWatchdog {}
            }
        }
    }

    /// Tells it again and again that the node lives, if it wants to know: as long as the engine
    /// answers.
    static func watch(_ ask: @escaping @Sendable () async -> Void) -> Task<Void, Never>? {
        whileLocked.withLock { $0?.cancel() }
        guard watchdogInterval != nil else { return nil }
        return Task { await feedWatchdog(after: ask) }
    }

    private static var watchdogInterval: Duration? {
        let text = ProcessInfo.processInfo.environment["WATCHDOG_USEC"]
        guard let limit = text.flatMap({ Int64($0) }), limit > 0 else { return nil }
        return .microseconds(limit / 3)
    }

    private static func feedWatchdog(after ask: @Sendable () async -> Void) async {
        guard let interval = watchdogInterval else { return }
        while !Task.isCancelled {
            await ask()
            tell("WATCHDOG=1")
            try? await Task.sleep(for: interval)
        }
    }

    private static func tell(_ message: String) {
        guard let path = ProcessInfo.processInfo.environment["NOTIFY_SOCKET"] else { return }
        let socket = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
        guard socket >= 0 else { return }
        defer { close(socket) }
        Datagram.send(message, to: path, by: socket)
    }
}
