// SPDX-License-Identifier: Apache-2.0

package import MeshContent

/// The state of one server in a content channel (a series of file releases that roll out in
/// stages), compared with the release that it should serve.
package struct ChannelHealth: Sendable {
    /// How far the server is with the channel's releases. Raw values are part of the API.
    ///
    /// - `current`: it serves the newest release that is rolled out to it.
    /// - `scheduled`: it waits for a release's start time.
    /// - `updating`: it is downloading or activating a release.
    /// - `held`: it waits for its rollout stage to open, or for its daily download hours.
    /// - `unknown`: it is unreachable or cannot write, so its last report may be out of date.
    /// - `behind`: it should be updating, but makes no progress, or newer releases overtake it.
    /// - `failed`: the release failed there or was refused.
    package enum State: String, Sendable {
        case current, scheduled, updating, held, unknown, behind, failed

        /// Whether the server has nothing to do until a time comes or a stage opens.
        package var isSettled: Bool { self == .current || self == .scheduled || self == .held }
    }

    package let channel: String
    package private(set) var state: State
    /// The release that the server should serve now: the newest that is rolled out to it and past
    /// its start time.
    package let dueRelease: ReleaseNumber?
    /// The newest release that is rolled out to the server but not active yet. Its start time may
    /// be in the future.
    package let pendingRelease: ReleaseNumber?
    /// What the server last reported; nil if it never has.
    package let progress: ChannelProgress?
    /// The first release that a newer one replaced while the server was downloading.
    let firstMissed: ReleaseNumber?
    var isUnreachable: Bool = false

    /// The result for a server that may have got the release from another site or from a file.
    var markedUnreachable: ChannelHealth {
        var marked: ChannelHealth = self
        marked.isUnreachable = true
        return marked
    }

    /// The result for a server that cannot learn of new releases, and so may only seem up to date.
    var markedUnknownIfSettled: ChannelHealth {
        var marked: ChannelHealth = self
        if state.isSettled { marked.state = .unknown }
        return marked
    }

    /// The result for a server that has missed its daily download hours.
    var markedBehindIfFetching: ChannelHealth {
        var marked: ChannelHealth = self
        if progress?.phase == .fetching { marked.state = .behind }
        return marked
    }

    package func issue(of server: String) -> HealthIssue? {
        guard state == .behind || state == .failed else { return nil }
        let release = state == .failed ? progress?.target : pendingRelease ?? progress?.target
        let awaitsStage: Bool = progress?.phase == .held && pendingRelease == nil
        var reason: String = awaitsStage ? "its stage has not opened" : progress?.reason ?? ""
        if reason.isEmpty, let firstMissed {
            reason = "since \(firstMissed), no release has finished downloading"
        }
        let lacksNews: Bool = state == .behind && (isUnreachable || progress == nil)
        return HealthIssue(
            state == .failed ? .contentFailed : .contentBehind, server,
            with: [
                .channel: .text(channel), .release: release.map { .text($0.description) },
                .active: progress?.active.map { .text($0.description) },
                .reason: reason.isEmpty ? nil : .text(reason),
                .cause: lacksNews ? .text(HealthIssue.Code.silent.rawValue) : nil,
            ])
    }
}
