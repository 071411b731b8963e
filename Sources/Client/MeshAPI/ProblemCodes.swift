// SPDX-License-Identifier: Apache-2.0

extension Problem {
    /// Something that is wrong, with what it is here.
    public init(_ code: ErrorCode, _ detail: String) {
        let entry = code.entry
        self.init(code: code.rawValue, title: entry.title, status: entry.status, detail: detail)
    }

    /// The same, of a part of what was asked.
    public func inside(_ part: String) -> Problem {
        Problem(code: code, title: title, status: status, detail: "\(part): \(detail)")
    }
}
