// SPDX-License-Identifier: Apache-2.0

/// Describes an event or message that its destination refused.
package struct DeadLetter: Codable, Sendable {
    /// What an operator asks the connector to do with a dead letter.
    package enum Request: String, Sendable { case replay, discard }

    package struct Record: Codable, Equatable, Sendable {
        package let namespace: String
        package let site: String?
        package let key: String

        package init(namespace: String, site: String?, key: String) {
            self.namespace = namespace
            self.site = site
            self.key = key
        }
    }

    package var id: String
    /// The scope and key of an event, or the topic of a message.
    package var subject: String
    package var reason: String
    package var failedMs: UInt64
    /// The number of payload records. Together they are one JSON document.
    package var parts: Int
    /// The position in the order of arrival, from 1. Release 0.2.0 wrote none.
    package var sequence: UInt64?
    /// True once the source has written a later message to the same record.
    package var superseded: Bool?
    /// The record that the letter concerns, if known. `meshctl erase` finds the letter by it.
    package var record: Record?

    package init(id: String, subject: String, reason: String, failedMs: UInt64, parts: Int) {
        self.id = id
        self.subject = subject
        self.reason = reason
        self.failedMs = failedMs
        self.parts = parts
    }

    package func arrived(before other: DeadLetter) -> Bool {
        (sequence ?? 0, failedMs, id) < (other.sequence ?? 0, other.failedMs, other.id)
    }
}
