// SPDX-License-Identifier: Apache-2.0

package import MeshContent

/// The state of one server in a content channel (a series of file releases that roll out in
/// stages), compared with the release that it should serve.
package struct ChannelHealth: Sendable {
    /// Raw values are part of the API. `held` waits for a rollout stage or for download hours.
    package enum State: String, Sendable {
        case current, scheduled, updating, held, unknown, behind, failed

        /// Whether the server has nothing to do until a time comes or a stage opens.
        package var isSettled: Bool { self == .current || self == .scheduled || self == .held }
    }

    package let channel: String
    /// How the server's status compares with `intended`.
    package let state: State
    /// The newest release whose start time and rollout stage have come for the server, if any.
    package let intended: ReleaseNumber?
    /// The newest release that the server's stage allows but it does not serve, even if not due.
    package let pending: ReleaseNumber?
    /// What the server last reported; nil if it never has.
    package let status: ChannelProgress?

    /// A copy in which a settled state is `unknown`, for a server that may have missed a release.
    var unconfirmed: ChannelHealth {
        ChannelHealth(
            channel: channel, state: state.isSettled ? .unknown : state, intended: intended,
            pending: pending, status: status)
    }

    /// A copy in which a download is `behind`, for a server that has missed its download hours.
    var overdue: ChannelHealth {
        ChannelHealth(
            channel: channel, state: status?.phase == .fetching ? .behind : state,
            intended: intended, pending: pending, status: status)
    }

    /// The health issue to report for the server; nil unless it is behind or has failed.
    package func issue(of server: String) -> HealthIssue? {
        guard state == .behind || state == .failed else { return nil }
        let release = state == .failed ? status?.target : pending ?? status?.target
        let isHeld: Bool = status?.phase == .held && pending == nil
        let reason: String = isHeld ? "its stage has not opened" : status?.reason ?? ""
        return HealthIssue(
            state == .failed ? .contentFailed : .contentBehind, server,
            with: [
                .channel: .text(channel), .release: release.map { .text($0.description) },
                .active: status?.active.map { .text($0.description) },
                .reason: reason.isEmpty ? nil : .text(reason),
            ])
    }
}
