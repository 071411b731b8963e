// SPDX-License-Identifier: Apache-2.0

/// Matches a channel's confirms and returns to the ids of the messages published on it.
package struct PublisherConfirms: Sendable {
    package enum Response: Equatable, Sendable {
        case accepted
        /// At least one queue did not take the message. Others may have.
        case rejected
        /// The message matched no binding.
        case returned(String)
    }

    private var lastTag: UInt64 = 0
    private var unconfirmed: [UInt64: String] = [:]
    private var published: Set<String> = []
    private var returns: [String: String] = [:]
    private var responses: [String: Response] = [:]

    package init() {}

    package var isSettled: Bool { unconfirmed.isEmpty }

    /// Whether the message is published, and its response has not been taken.
    package func contains(_ id: String) -> Bool { published.contains(id) }

    package mutating func recordPublish(_ id: String) {
        lastTag += 1
        unconfirmed[lastTag] = id
        published.insert(id)
    }

    /// The broker returns a message first, and then confirms it.
    package mutating func recordReturn(_ id: String, reason: String) {
        if contains(id) { returns[id] = reason }
    }

    package mutating func recordConfirm(tag: UInt64, isMultiple: Bool, isPositive: Bool) {
        for tag in isMultiple ? unconfirmed.keys.filter({ $0 <= tag }) : [tag] {
            guard let id = unconfirmed.removeValue(forKey: tag) else { continue }
            let returned = returns.removeValue(forKey: id).map(Response.returned)
            responses[id] = isPositive ? returned ?? .accepted : .rejected
        }
    }

    package mutating func takeResponse(to id: String) -> Response? {
        guard let response = responses.removeValue(forKey: id) else { return nil }
        published.remove(id)
        return response
    }
}
