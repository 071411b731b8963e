// SPDX-License-Identifier: Apache-2.0

/// Damage of one kind to `count` writes of one server, such as a rollback or an oversold counter.
/// `count` is a lower bound unless `complete`. `noticed` and `acknowledged` are Unix milliseconds.
package struct IncidentView: Codable, Hashable, Sendable {
    package struct Record: Codable, Hashable, Sendable {
        package let scope: String
        package let key: String?
        package let series: String?
        package let number: UInt64?

        package init(scope: String, key: String?, series: String?, number: UInt64?) {
            self.scope = scope
            self.key = key
            self.series = series
            self.number = number
        }
    }

    package let id, kind, site, server, message: String
    package let count, noticed: UInt64
    package let complete: Bool
    package let acknowledged: UInt64?
    package var reporters: [String] = []
    package var records: [Record]?

    package init(
        id: String, kind: String, site: String, server: String, count: UInt64, complete: Bool,
        noticed: UInt64, acknowledged: UInt64?, message: String
    ) {
        self.id = id
        self.kind = kind
        self.site = site
        self.server = server
        self.count = count
        self.complete = complete
        self.noticed = noticed
        self.acknowledged = acknowledged
        self.message = message
    }
}

/// A list of incidents, with the open ones first.
package struct IncidentsView: Codable, Sendable {
    package let incidents: [IncidentView]

    package init(_ all: [IncidentView]) {
        incidents = all.sorted {
            ($0.acknowledged ?? 0, $0.site, $0.id) < ($1.acknowledged ?? 0, $1.site, $1.id)
        }
    }
}
