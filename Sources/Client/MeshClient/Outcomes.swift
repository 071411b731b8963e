// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI

/// The error for a write that the site has neither confirmed nor refused.
public struct OutcomeUnknown: Error, Sendable {
    /// Pass this to `SiteClient.write(repeating:within:_:)` with the same write.
    public let idempotencyKey: String
    /// The failure of the last attempt.
    public let cause: any Error
    /// False if no attempt can take effect, as when a sale's stock is at a server that is off.
    let mayBeApplied: Bool
}

/// What a failed call of `SiteClient` means. For a write, it holds only if that used `write`.
public enum FailureOutcome: String, Sendable {
    /// A server refused the request, which has no effect.
    case refused
    /// The site cannot serve the request now. It has no effect, so the caller may give up.
    case unavailable
    /// The write may have taken effect, or may still. The error is an `OutcomeUnknown`.
    case unknown

    /// Returns nil for other errors, such as a value that cannot be decoded.
    public init?(_ error: any Error) {
        if let undecided = error as? OutcomeUnknown {
            self = undecided.mayBeApplied ? .unknown : .unavailable
        } else if RetryAdvice(error) == .later {
            self = .unavailable
        } else if error is Problem {
            self = .refused
        } else {
            return nil
        }
    }
}
