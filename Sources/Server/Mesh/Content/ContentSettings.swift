// SPDX-License-Identifier: Apache-2.0

package import MeshContent
internal import MeshCore

/// How this node stores and downloads content, that is, published releases of files.
public struct ContentSettings: Sendable {
    /// The directory that holds all channels.
    public var directory: String
    /// The disk space, in bytes, that content must leave free for records.
    public var reserve: UInt64 = 256 << 20
    /// The releases kept per channel if space allows, including the active one and its rollback.
    public var keep = 3
    /// How long to wait for the site's other servers before activating a downloaded release.
    public var peerTimeout = Duration.seconds(60)
    /// The bytes per second that the background check for corruption reads.
    public var scrubBytes = 2 << 20
    /// A shell command that exits with 0 if a newly activated release works; nil for none.
    public var probe: String?
    /// The rate limit for downloads from other sites; nil for no limit.
    public var bytesPerSecond: Int?
    /// The local times, as `hh:mm`, between which downloads from other sites run; nil for always.
    public var hours: (from: String, to: String)?
    package var exchange = ContentTuning()

    /// Whether a time of day, as `hh:mm`, is within `hours`.
    func allowsDownload(at time: String) -> Bool {
        guard let hours else { return true }
        return DailyWindow(from: hours.from, to: hours.to).contains(time)
    }

    /// Creates the default settings for a directory.
    public init(directory: String) { self.directory = directory }
}
