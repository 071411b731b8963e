// SPDX-License-Identifier: Apache-2.0

internal import Logging

/// Why a server's process ended. Raw values are part of the API.
package enum ExitReason: String, Sendable {
    // The process records these itself.
    case stop, reload, restart, failure
    case failedStart = "failed_start"
    // The next process infers these.
    case crash, watchdog
    case outOfMemory = "out_of_memory"
    case powerCut = "power_cut"
    case interruptedStart = "interrupted_start"

    /// Explains a process that did not record its end.
    ///
    /// - Parameter serviceResult: `$SERVICE_RESULT` of systemd.exec(5), if the unit has saved it.
    init(wasReady: Bool, isSameBoot: Bool, serviceResult: String?) {
        switch serviceResult {
        case "watchdog": self = .watchdog
        case "oom-kill": self = .outOfMemory
        case "signal", "core-dump": self = .crash
        // A server that waits for its key or its database obeys SIGTERM without recording it.
        case _ where !wasReady: self = .interruptedStart
        default: self = isSameBoot ? .crash : .powerCut
        }
    }

    var level: Logger.Level {
        [.stop, .reload, .restart, .interruptedStart].contains(self) ? .notice : .error
    }

    var explanation: String {
        switch self {
        case .stop: "The server was stopped"
        case .reload: "The server restarted itself for new settings, new keys or a repair"
        case .restart: "An operator restarted the server"
        case .failure: "The server stopped because of an error"
        case .failedStart: "The server could not start"
        case .crash: "The server crashed or was killed"
        case .watchdog: "The watchdog ended the server, because it or its disk hung"
        case .outOfMemory: "The kernel killed the server for lack of memory"
        case .powerCut: "The host lost power or was reset"
        case .interruptedStart: "The server was stopped or died before it was ready"
        }
    }
}
