// SPDX-License-Identifier: Apache-2.0

/// A reason why the result of a request may not be what was meant.
public struct QueryWarning: Codable, Hashable, Sendable {
    /// The kind of problem, such as `invalid_value`, or `response` for a `Mesh-Warning`.
    public let code: String
    /// The field concerned; empty for a `Mesh-Warning`.
    public let field: String
    /// The number of records concerned, of all that the server holds in the namespace.
    public let count: Int?
    /// The cause and the remedy, for people.
    public let message: String

    package init(code: String, field: String, count: Int?, message: String) {
        self.code = code
        self.field = field
        self.count = count
        self.message = message
    }
}
