// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// Combines a connector's own state with operators' requests (pause, resume, skip, acknowledge) to
/// produce its status. The runner is the task that moves the connector's data.
package struct ConnectorCondition: Sendable {
    package enum Role: Sendable {
        /// The connector has an open connection, and holds the target's lock if there is one.
        case active
        /// Another process held the target's lock at the last attempt to take it.
        case standby
        case disconnected
    }

    /// The status before pauses, the gap and responses are added. It can hold a reload's response.
    package var reported: ConnectorStatus
    package var role = Role.disconnected
    /// Why the connector has paused itself.
    package var ownPause: String?
    /// The latest report of lost data. An operator may have acknowledged it already.
    package var storedGap: ConnectorGap?
    private var requests: [ConnectorRequest] = []
    private var answers: [ConnectorRequest.Answer] = []

    package init(_ status: ConnectorStatus) { reported = status }

    package var status: ConnectorStatus {
        var status = reported
        status.gap = request(.acknowledge)?.target == storedGap?.id ? nil : storedGap
        if !answers.isEmpty { status.answers = (reported.answers ?? []) + answers }
        guard role != .standby else {
            if request(.pause) != nil { status.pausedBy = .operator }
            return status
        }
        // An active connector may still be delivering until it has noticed the pause.
        if request(.pause) != nil, role != .active || pending(.pause) == nil {
            let cause = (ownPause ?? reported.error).map { "; \($0)" } ?? ""
            (status.pausedBy, status.error) = (.operator, "paused by an operator" + cause)
        } else if let ownPause {
            (status.pausedBy, status.error) = (.connector, "paused: \(ownPause)")
        }
        if status.pausedBy != nil { status.state = .retrying }
        return status
    }

    /// Returns the request of this kind, unless it already has a response.
    package func pending(_ action: ConnectorRequest.Action) -> ConnectorRequest? {
        request(action).flatMap { request in
            answers.contains { $0.id == request.id } ? nil : request
        }
    }

    /// Adopts another process's responses, so that no request is carried out twice.
    package mutating func inherit(_ others: [ConnectorRequest.Answer]) {
        answers += others.filter { other in !answers.contains { $0.id == other.id } }
    }

    /// Takes the stored requests, and responds to those that need nothing from the runner.
    package mutating func receive(_ stored: [ConnectorRequest]) {
        requests = stored
        answers.removeAll { answer in !stored.contains { $0.id == answer.id } }
        if role != .active, let pause = pending(.pause) { answer(pause) }
        if let resume = pending(.resume) {
            ownPause = nil
            answer(resume)
        }
        if let request = pending(.acknowledge) {
            answer(request, refusal: status.gap.map { _ in "there has been another gap since" })
        }
        // A connector that has just started does not know yet what blocks it.
        if let skip = pending(.skip), skip.target != reported.blocking?.id,
            reported.blocking != nil || reported.state == .running
        {
            answer(skip, refusal: "that event no longer blocks the connector")
        }
    }

    /// Returns whether an operator has paused the connector, and confirms that request.
    package mutating func noticeOperatorPause() -> Bool {
        if let pause = pending(.pause) { answer(pause) }
        return request(.pause) != nil
    }

    /// True once for each request to skip the event that blocks the connector now.
    package mutating func takeSkip() -> Bool {
        guard let skip = pending(.skip), let blocking = reported.blocking,
            skip.target == blocking.id
        else { return false }
        answer(skip)
        (reported.blocking, ownPause) = (nil, nil)
        return true
    }

    private mutating func answer(_ request: ConnectorRequest, refusal: String? = nil) {
        inherit([ConnectorRequest.Answer(id: request.id, refusal: refusal)])
    }

    private func request(_ action: ConnectorRequest.Action) -> ConnectorRequest? {
        requests.first { $0.action == action }
    }
}
