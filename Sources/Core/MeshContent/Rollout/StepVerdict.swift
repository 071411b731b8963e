// SPDX-License-Identifier: Apache-2.0

/// Whether a step (an upgrade, a release or a change of settings) has succeeded on a server.
package enum StepVerdict: Equatable, Sendable {
    case succeeded
    /// The server does not run the step yet.
    case pending
    /// The server is out of reach, which says nothing about the step.
    case postponed
    /// The step has brought a health issue with this code.
    case failed(issue: String)

    /// The codes of the health issues that concern a server's clients. They are strings, because
    /// the server may have another version than its observer.
    package static let clientIssues: Set<String> = [
        "not_ready", "requests_refused", "requests_slow", "restarting", "url_failing",
    ]
    /// A restarted server needs this long to notice that it refuses a busy client.
    package static let observationTime: Duration = .seconds(45)

    /// Whether a step can bring an issue with this `cause`. Any other issue must be left out, or it
    /// would undo a good step, and hide a new issue with the same code after a bad one.
    package static func canBring(cause: String?) -> Bool {
        cause != "token_revoked" && cause != "token_expired" && cause != "disk"
    }

    /// - Parameter before: the issues that preceded the step, which may be meant to cure them.
    package init(isRunning: Bool, isReporting: Bool, issues: Set<String>, before: Set<String>) {
        if !isRunning {
            self = .pending
        } else if let code = issues.intersection(Self.clientIssues).subtracting(before).min() {
            self = .failed(issue: code)
        } else {
            self = isReporting ? .succeeded : .postponed
        }
    }
}
