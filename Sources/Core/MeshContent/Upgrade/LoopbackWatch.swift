// SPDX-License-Identifier: Apache-2.0

/// The week after the upgrade from a version that asked local programs for no token. Only then is
/// refusing one a health issue, because every user of the host can cause a refusal.
package struct LoopbackWatch: Codable, Equatable, Sendable {
    /// Why the upgrade is undone. An installer reports at most 86 characters of it.
    package static let failure: String =
        "a local program needs a token, or else 'http.loopback: open' in the fleet file"
    /// The `cause` of the issue `requests_refused`.
    package static let cause: String = "local_token_missing"
    private static let milliseconds: UInt64 = 7 * 86_400_000

    private let version: String
    /// On the wall clock.
    private let startMs: UInt64

    package init(version: String, startMs: UInt64) {
        self.version = version
        self.startMs = startMs
    }

    /// The next upgrade ends the watch, so that it cannot be undone in the same way.
    package func isActive(in running: String, atMs now: UInt64) -> Bool {
        running == version && max(now, startMs) - min(now, startMs) < Self.milliseconds
    }
}
