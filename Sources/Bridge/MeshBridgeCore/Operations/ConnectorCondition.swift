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

    /// The base status, to which `status` adds pauses, data loss and responses to requests. It can
    /// already hold the response to a reload.
    package var reported: ConnectorStatus
    package var role = Role.disconnected
    package var selfPauseReason: String?
    /// The latest gap (a report of lost data). An operator may have acknowledged it already.
    package var storedGap: ConnectorGap?
    private var requests: [ConnectorRequest] = []
    private var responses: [ConnectorRequest.Answer] = []

    package init(_ status: ConnectorStatus) { reported = status }

    package var status: ConnectorStatus {
        var status = reported
        let isGapAcknowledged = request(.acknowledge)?.target == storedGap?.id
        status.gap = isGapAcknowledged ? nil : storedGap
        if !responses.isEmpty { status.answers = (reported.answers ?? []) + responses }
        guard role != .standby else {
            if request(.pause) != nil { status.pausedBy = .operator }
            return status
        }
        let mayStillDeliver = role == .active && pending(.pause) != nil
        if request(.pause) != nil, !mayStillDeliver {
            let cause = (selfPauseReason ?? reported.error).map { "; \($0)" } ?? ""
            (status.pausedBy, status.error) = (.operator, "paused by an operator" + cause)
        } else if let selfPauseReason {
            (status.pausedBy, status.error) = (.connector, "paused: \(selfPauseReason)")
        }
        if status.pausedBy != nil { status.state = .retrying }
        return status
    }

    /// Returns the request of this kind, unless it already has a response.
    package func pending(_ action: ConnectorRequest.Action) -> ConnectorRequest? {
        guard let stored = request(action) else { return nil }
        return responses.contains { $0.id == stored.id } ? nil : stored
    }

    /// Adopts another process's responses, so that no request is carried out twice.
    package mutating func inherit(_ others: [ConnectorRequest.Answer]) {
        responses += others.filter { other in !responses.contains { $0.id == other.id } }
    }

    /// Takes the stored requests, and responds to those that need nothing from the runner.
    package mutating func receive(_ stored: [ConnectorRequest]) {
        requests = stored
        responses.removeAll { response in !stored.contains { $0.id == response.id } }
        if role != .active, let pause = pending(.pause) { respond(pause) }
        if let resume = pending(.resume) {
            selfPauseReason = nil
            respond(resume)
        }
        if let request = pending(.acknowledge) {
            respond(request, refusal: status.gap.map { _ in "there has been another gap since" })
        }
        // A connector that has just started does not know yet what blocks it, so a skip must wait.
        let knowsWhatBlocks = reported.blocking != nil || reported.state == .running
        if knowsWhatBlocks, let skip = pending(.skip), skip.target != reported.blocking?.id {
            respond(skip, refusal: "that event no longer blocks the connector")
        }
    }

    /// Returns whether an operator has paused the connector, and confirms that request.
    package mutating func confirmOperatorPause() -> Bool {
        if let pause = pending(.pause) { respond(pause) }
        return request(.pause) != nil
    }

    /// True once for each request to skip the event that blocks the connector now.
    package mutating func takeSkip() -> Bool {
        guard let skip = pending(.skip), let blocking = reported.blocking,
            skip.target == blocking.id
        else { return false }
        respond(skip)
        (reported.blocking, selfPauseReason) = (nil, nil)
        return true
    }

    private mutating func respond(_ request: ConnectorRequest, refusal: String? = nil) {
        inherit([ConnectorRequest.Answer(id: request.id, refusal: refusal)])
    }

    private func request(_ action: ConnectorRequest.Action) -> ConnectorRequest? {
        requests.first { $0.action == action }
    }
}
