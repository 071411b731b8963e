// SPDX-License-Identifier: Apache-2.0

/// An operator's request to a connector. It is a record, so it reaches a site that is offline now.
package struct ConnectorRequest: Codable, Equatable, Sendable {
    package enum Action: String, Codable, CaseIterable, Sendable {
        case pause, resume, skip, acknowledge, reload
    }

    package struct Answer: Codable, Equatable, Sendable {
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
    /// The id of the blocking event to skip, or of the gap (reported data loss) to acknowledge.
    package var target: String?

    package init(id: String, action: Action, target: String? = nil) {
        self.id = id
        self.action = action
        self.target = target
    }

    /// Finds the response in a bridge's statuses; nil while it is outstanding. A standby's response
    /// counts only for a reload, which every live process must carry out.
    package func outcome(in reports: [ConnectorStatus], nowMs: UInt64) -> Answer? {
        let answered = reports.filter { $0.answer(to: self) != nil }
        guard action == .reload else {
            return answered.first { $0.secondary != true }?.answer(to: self)
        }
        let answers = answered.compactMap { $0.answer(to: self) }
        if let refused = answers.first(where: { $0.refusal != nil }) { return refused }
        let live = Set(reports.filter { $0.isLive(nowMs: nowMs) }.map(\.instance))
        return live.isSubset(of: answered.map(\.instance)) ? answers.first : nil
    }
}

extension ConnectorStatus {
    package func answer(to request: ConnectorRequest) -> ConnectorRequest.Answer? {
        answers?.first { $0.id == request.id }
    }
}
