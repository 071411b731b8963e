// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI

/// Whether and where a failed request is worth retrying.
enum RetryAdvice {
    /// Every server would refuse it.
    case final
    /// Another server may already have what this one lacks, such as a token or a namespace.
    case elsewhere
    /// The failure is temporary, so any server may succeed later.
    case later

    init(_ error: any Error) {
        switch error {
        case ClientError.unreachable: self = .later
        case let problem as Problem:
            guard let code = ErrorCode(rawValue: problem.code) else {
                self = problem.status >= 500 ? .later : .final
                return
            }
            self =
                switch code {
                case .unauthorised, .unknownNamespace, .notGranted, .revoked, .cursorGone:
                    .elsewhere
                default: code.entry.status >= 500 || code.entry.again == .same ? .later : .final
                }
        default: self = .final
        }
    }
}
