// SPDX-License-Identifier: Apache-2.0

package import MeshContent

/// How long a channel has waited for `content.hours`. The server stores it, because one that is
/// off every night never runs long enough to notice that it misses them.
package struct DownloadWait: Codable, Equatable, Sendable {
    /// The hours recur daily, and a change of the clocks lengthens a day.
    private static let limitSeconds: UInt64 = 26 * 3600

    private let active: String?
    private let target: String
    private let bytes: UInt64
    private var since: UInt64

    /// Continues the last wait, unless the download has ended or advanced.
    ///
    /// - Parameter now: seconds since 1970.
    package static func next(
        after last: DownloadWait?, status: ChannelProgress, now: UInt64
    ) -> DownloadWait? {
        guard status.phase == .fetching else { return nil }
        var wait: DownloadWait = DownloadWait(
            active: status.active?.description, target: status.target.description,
            bytes: status.bytesHere, since: now)
        if let last, last.active == wait.active, last.since <= now {
            // A newer release is no progress, and has its own byte count.
            if last.target != wait.target {
                wait.since = last.since
                return wait
            }
            if wait.bytes <= last.bytes { return last }
        }
        return status.reason.contains(ContentWatch.hoursSetting) ? wait : nil
    }

    /// Whether the hours have passed without any progress.
    package func isOverdue(now: UInt64) -> Bool { now - min(now, since) >= Self.limitSeconds }
}
