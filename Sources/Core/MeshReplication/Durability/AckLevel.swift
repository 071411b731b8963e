// SPDX-License-Identifier: Apache-2.0

/// How durable a write has to be before it is acknowledged.
///
/// The cases are declared, and so ordered, from the weakest to the strongest.
package enum AckLevel: Hashable, Comparable, Sendable {
    /// On the disk of the server that accepted it.
    case local
    /// On the disks of this many servers of the site, including the one that accepted it.
    case site(Int)
    /// On the local disk and on that of a central server.
    case central
    /// On the local disk and on that of a server of the site that the record belongs to.
    case delivered

    /// The highest count that `site` allows.
    package static let serversMax = 16

    /// The name in API requests and responses.
    package var name: String {
        switch self {
        case .local: "local"
        case .site(let count): "site:\(count)"
        case .central: "central"
        case .delivered: "delivered"
        }
    }

    /// Parses a level that a policy may store. That excludes `delivered`, which older servers would
    /// read as `local`.
    package init?(name: some StringProtocol) {
        switch name {
        case "local": self = .local
        case "central": self = .central
        default:
            let parts = name.split(separator: ":", omittingEmptySubsequences: false)
            guard parts.count == 2, parts[0] == "site", let count = Int(parts[1]),
                (1...Self.serversMax).contains(count), parts[1] == String(count)
            else { return nil }
            self = .site(count)
        }
    }
}
