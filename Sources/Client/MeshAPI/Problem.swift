// SPDX-License-Identifier: Apache-2.0

/// An error response (RFC 9457).
public struct Problem: Codable, Error, Sendable, Equatable {
    /// A stable code for programs; see `ErrorCode`.
    public var code: String
    /// A summary of this kind of error.
    public var title: String
    /// The HTTP status.
    public var status: Int
    /// An explanation of this occurrence.
    public var detail: String
    /// The index, from 0, of the write of a batch that caused the problem.
    public var write: Int?
    /// The key of that write.
    public var key: String?

    /// Creates a problem.
    public init(code: String, title: String, status: Int, detail: String) {
        self.code = code
        self.title = title
        self.status = status
        self.detail = detail
    }
}

extension Problem {
    /// Creates a problem with the standard title and status of `code`.
    public init(_ code: ErrorCode, _ detail: String) {
        let entry = code.entry
        self.init(code: code.rawValue, title: entry.title, status: entry.status, detail: detail)
    }

    /// Returns the problem with its detail prefixed by the part of the request that caused it.
    public func inside(_ part: String) -> Problem {
        Problem(code: code, title: title, status: status, detail: "\(part): \(detail)")
    }
}
