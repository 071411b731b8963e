// SPDX-License-Identifier: Apache-2.0

/// Why a server's previous process ended.
public struct ExitView: Codable, Sendable, Equatable {
    /// A stable code, such as `stop`, `reload`, `failed_start`, `crash`, `watchdog` or `power_cut`.
    public var reason: String
    /// An explanation for people.
    public var detail: String
    /// When the process ended or, if it could not record that, when the next one started.
    public var timeMs: UInt64

    package init(reason: String, detail: String, timeMs: UInt64) {
        self.reason = reason
        self.detail = detail
        self.timeMs = timeMs
    }
}

/// Selects lines of a server's stored log.
package struct LogQuery: Codable, Sendable, Equatable {
    package static let levels: [String] = [
        "trace", "debug", "info", "notice", "warning", "error", "critical",
    ]

    /// The greatest age in seconds, by the clock that stamped the lines.
    package var since: UInt64?
    /// The lowest of the `levels` to include.
    package var level: String?
    /// The `earlier` of the previous response.
    package var before: UInt64?

    package init(since: UInt64? = nil, level: String? = nil, before: UInt64? = nil) {
        self.since = since
        self.level = level
        self.before = before
    }
}
