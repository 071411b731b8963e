// SPDX-License-Identifier: Apache-2.0

package import MeshContent

/// How long a content download has waited for its daily window, the setting `content.hours`.
///
/// This is persisted, because a server that is off every night never runs long enough to notice
/// that it misses the window.
package struct DownloadWait: Codable, Equatable, Sendable {
    /// A wait is overdue after a day, plus a margin for a daylight saving change.
    private static let limitSeconds: UInt64 = 26 * 3600

    /// The release that was active when the wait began.
    private let active: String?
    private let since: UInt64

    /// Starts or continues a wait; nil if the download has ended or is running within its window.
    ///
    /// - Parameter now: seconds since 1970.
    package static func next(
        after last: DownloadWait?, status: ChannelProgress, isWithinHours: Bool, now: UInt64
    ) -> DownloadWait? {
        let isStillStalled: Bool = last != nil && !status.reason.isEmpty
        guard status.phase == .fetching, !isWithinHours || isStillStalled else { return nil }
        let active: String? = status.active?.description
        if let last, last.active == active, last.since <= now { return last }
        return DownloadWait(active: active, since: now)
    }

    package func isOverdue(now: UInt64) -> Bool { now - min(now, since) >= Self.limitSeconds }
}
