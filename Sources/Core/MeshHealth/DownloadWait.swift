// SPDX-License-Identifier: Apache-2.0

package import MeshContent

/// How long a channel has waited for `content.hours`. The server stores it, because one that is
/// off every night never runs long enough to notice that it misses them.
package struct DownloadWait: Codable, Equatable, Sendable {
    /// The hours recur daily, and a change of the clocks lengthens a day.
    private static let limitSeconds: UInt64 = 26 * 3600

    private let active: String?
    private let since: UInt64

    /// Continues the last wait, unless the hours have come or a release has arrived.
    ///
    /// - Parameter now: seconds since 1970.
    package static func next(
        after last: DownloadWait?, status: ChannelProgress, isWithinHours: Bool, now: UInt64
    ) -> DownloadWait? {
        guard status.phase == .fetching, !isWithinHours else { return nil }
        let active: String? = status.active?.description
        if let last, last.active == active, last.since <= now { return last }
        return DownloadWait(active: active, since: now)
    }

    /// Whether the server has missed the hours.
    package func isOverdue(now: UInt64) -> Bool { now - min(now, since) >= Self.limitSeconds }
}
