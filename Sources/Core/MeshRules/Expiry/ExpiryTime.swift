// SPDX-License-Identifier: Apache-2.0

/// The two measures of time that expiry trusts, in milliseconds.
package struct ExpiryTime: Sendable {
    /// How long this server has run, summed over its restarts. No clock setting changes it.
    package var totalUptime: UInt64
    /// The time since 1970, if the centre and a second server agree on it.
    package var wallClock: UInt64?

    package init(totalUptime: UInt64, wallClock: UInt64?) {
        self.totalUptime = totalUptime
        self.wallClock = wallClock
    }
}
