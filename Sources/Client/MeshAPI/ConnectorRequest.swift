// SPDX-License-Identifier: Apache-2.0

/// An operator's request to a connector. It is a record, so it reaches a site that is offline now.
package struct ConnectorRequest: Codable, Equatable, Sendable {
    package enum Action: String, Codable, CaseIterable, Sendable {
        case pause, resume, skip, acknowledge, reload
    }

    package struct Answer: Codable, Equatable, Sendable {
        /// The id of the request.
        package var id: String
        /// Nil if the request was carried out.
        package var refusal: String?

        package init(id: String, refusal: String? = nil) {
            self.id = id
            self.refusal = refusal
        }
    }

    package var id: String
    package var action: Action
    /// The id of the blocking event or the gap that the operator saw.
    package var target: String?

    package init(id: String, action: Action, target: String? = nil) {
        self.id = id
        self.action = action
        self.target = target
    }
}
