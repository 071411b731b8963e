// SPDX-License-Identifier: Apache-2.0

/// The response of `GET /v1/fleet-changes`: operators' signed changes to groups and seed addresses.
package struct FleetChangesView: Codable, Sendable {
    /// How far a server has applied the latest changes. Later releases may add values.
    package struct Status: RawRepresentable, Codable, Hashable, Sendable {
        package let rawValue: String

        package init(rawValue: String) { self.rawValue = rawValue }

        /// The server has applied them, or there are none.
        package static let applied = Status(rawValue: "applied")
        /// The server's confirmation has not arrived.
        package static let pending = Status(rawValue: "pending")
        /// The server has not reached the centre through any new seed, so it keeps the old seeds.
        package static let unreached = Status(rawValue: "unreached")
        /// The responding server does not receive the confirmations of that site.
        package static let unknown = Status(rawValue: "unknown")
    }

    package struct Server: Codable, Sendable {
        package var site: String
        package var node: String
        /// `central` or `edge`.
        package var role: String
        /// False if its release is known to be too old for fleet changes.
        package var supported: Bool
        /// Its groups after all changes.
        package var groups: [String]
        package var ticketGroups: [String]
        package var groupsStatus: Status
        package var seedsStatus: Status
        /// This may also be `waiting`, `trying`, `held`, `failed` or `partial`.
        package var settingsStatus: Status?
        package var settingsReason: String?

        package init(
            site: String, node: String, role: String, supported: Bool, groups: [String],
            ticketGroups: [String], groupsStatus: Status, seedsStatus: Status
        ) {
            (self.site, self.node, self.role, self.supported) = (site, node, role, supported)
            (self.groups, self.ticketGroups) = (groups, ticketGroups)
            (self.groupsStatus, self.seedsStatus) = (groupsStatus, seedsStatus)
        }
    }

    package var v = meshAPIVersion
    /// Every signed change in hexadecimal, oldest first.
    package var changes: [String]
    /// Sorted by site and name.
    package var servers: [Server]
    /// The ranges of sites that `servers` lacks because their partition did not respond.
    package var missing: [MissingRange]?

    package init(changes: [String], servers: [Server]) {
        (self.changes, self.servers) = (changes, servers)
    }
}

/// The response of `POST /v1/fleet-changes`.
package struct FleetChangeStoredView: Codable, Sendable {
    package var v = meshAPIVersion
    package var isNew: Bool

    package init(isNew: Bool) { self.isNew = isNew }
}
