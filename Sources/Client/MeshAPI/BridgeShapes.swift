// SPDX-License-Identifier: Apache-2.0

/// The keys under which `meshbridge` keeps one connector's records in its namespace.
package struct ConnectorKeys: Sendable {
    package static let defaultNamespace = "meshbridge"
    package static let statusPrefix = "status/"

    private let path: String

    package init(bridge: String, connector: String) { path = "\(bridge)/\(connector)" }

    /// Holds a `ConnectorStatus`.
    package var status: String { Self.statusPrefix + path }
    /// Prefix of the progress journal.
    package var progress: String { "progress/\(path)/" }
    /// Followed by an id, holds a `DeadLetter`.
    package var deadLetters: String { "dead/\(path)/" }
    /// Followed by a dead letter's id, holds a `DeadLetter.Request` as text.
    package var requests: String { "request/\(path)/" }

    /// Holds one part of a dead letter's message.
    package func payload(_ id: String, part: Int) -> String { "payload/\(path)/\(id)/\(part)" }
}

/// What a connector reports about itself, on every change of state and every 15 seconds.
package struct ConnectorStatus: Codable, Equatable, Sendable {
    /// After this time without an update, the bridge is presumed down or unreachable.
    package static let staleAfterMs: UInt64 = 60_000

    package enum Direction: String, Codable, Sendable { case sink, source }

    package enum State: String, Codable, CaseIterable, Sendable {
        case running, retrying, standby, stopped
    }

    package var bridge: String
    package var connector: String
    package var direction: Direction
    package var type: String
    package var state = State.stopped
    package var lagEvents: UInt64 = 0
    package var lagSeconds = 0.0
    package var deadLetters = 0
    package var error: String?
    package var updatedMs: UInt64 = 0

    package init(bridge: String, connector: String, direction: Direction, type: String) {
        self.bridge = bridge
        self.connector = connector
        self.direction = direction
        self.type = type
    }

    /// Unlike the synthesized method, writes an absent error as null.
    package func encode(to encoder: any Encoder) throws {
        var members = encoder.container(keyedBy: CodingKeys.self)
        try members.encode(bridge, forKey: .bridge)
        try members.encode(connector, forKey: .connector)
        try members.encode(direction, forKey: .direction)
        try members.encode(type, forKey: .type)
        try members.encode(state, forKey: .state)
        try members.encode(lagEvents, forKey: .lagEvents)
        try members.encode(lagSeconds, forKey: .lagSeconds)
        try members.encode(deadLetters, forKey: .deadLetters)
        try members.encode(error, forKey: .error)
        try members.encode(updatedMs, forKey: .updatedMs)
    }
}

/// Describes an event or message that its destination refused.
package struct DeadLetter: Codable, Sendable {
    /// What an operator asks the connector to do with a dead letter.
    package enum Request: String, Sendable { case replay, discard }

    package var id: String
    /// The scope and key of an event, or the topic of a message.
    package var subject: String
    package var reason: String
    package var failedMs: UInt64
    /// The number of payload records. Together they are one JSON document.
    package var parts: Int

    package init(id: String, subject: String, reason: String, failedMs: UInt64, parts: Int) {
        self.id = id
        self.subject = subject
        self.reason = reason
        self.failedMs = failedMs
        self.parts = parts
    }
}
