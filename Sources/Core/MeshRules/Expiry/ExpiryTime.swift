// SPDX-License-Identifier: Apache-2.0

/// The two measures of time that expiry trusts, in milliseconds.
package struct ExpiryTime: Sendable {
    /// How long this server has run, summed over its restarts. No clock setting changes it.
    package var running: UInt64
    /// The time since 1970, if the centre and a second server agree on it.
    package var confirmed: UInt64?

    package init(running: UInt64, confirmed: UInt64?) {
        self.running = running
        self.confirmed = confirmed
    }
}
