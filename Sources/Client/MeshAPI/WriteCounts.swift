// SPDX-License-Identifier: Apache-2.0

/// What the writes of a batch did, as the response header `Mesh-Writes` reports it.
public struct WriteCounts: Codable, Equatable, Sendable {
    package static let headerName: String = "Mesh-Writes"
    /// The preference (RFC 7240) that skips unchanged puts. A server that knows it sends counts.
    package static let preference: String = "skip-unchanged"

    /// The number of keys that had no value.
    public var new: Int = 0
    /// The number of keys whose value was replaced.
    public var changed: Int = 0
    /// The number of puts that were skipped.
    public var unchanged: Int = 0

    package init() {}

    /// Returns nil if a count is missing or malformed. Unknown members are ignored.
    package init?(header: String) {
        let members: [Substring] = header.split { $0 == "," || $0 == " " }
        func count(_ prefix: String) -> Int? {
            members.first { $0.hasPrefix(prefix) }
                .flatMap { UInt16($0.dropFirst(prefix.count)) }.map { Int($0) }
        }
        guard let new = count("new="), let changed = count("changed="),
            let unchanged = count("unchanged=")
        else { return nil }
        self.new = new
        self.changed = changed
        self.unchanged = unchanged
    }

    package var header: String { "new=\(new), changed=\(changed), unchanged=\(unchanged)" }
    package var total: Int { new + changed + unchanged }

    package mutating func add(_ other: WriteCounts) {
        new += other.new
        changed += other.changed
        unchanged += other.unchanged
    }
}
