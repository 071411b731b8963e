// SPDX-License-Identifier: Apache-2.0

package import MeshContent

/// How content is kept and moved on this node.
public struct ContentSettings: Sendable {
    /// The folder of all channels.
    public var directory: String
    /// Bytes that stay free for records whatever is published.
    public var reserve: UInt64 = 256 << 20
    /// Releases of a channel that are kept while there is room, including the active one and its
    /// rollback.
    public var keep = 3
    /// How long a server that is ready waits for its neighbours.
    public var patience = Duration.seconds(60)
    /// Bytes a second read by the scrub.
    public var scrubBytes = 2 << 20
    /// A shell command that says by its exit code whether a release is well; nil for none.
    public var probe: String?
    /// Bytes a second that may come from other sites; nil for any.
    public var bytesPerSecond: Int?
    /// When chunks may come from other sites, by the site's clock, as `22:00-06:00`; nil for
    /// always.
    public var hours: (from: String, to: String)?
    package var exchange = ContentTuning()

    /// Whether chunks may come from other sites at a time of day, `hh:mm`.
    func isOpen(at time: String) -> Bool {
        guard let hours else { return true }
        return hours.from <= hours.to
            ? (hours.from..<hours.to).contains(time) : time >= hours.from || time < hours.to
    }

    /// The defaults for a folder.
    public init(directory: String) { self.directory = directory }
}
