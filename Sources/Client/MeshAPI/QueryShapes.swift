// SPDX-License-Identifier: Apache-2.0

/// The definition of a namespace's query index.
public struct IndexView: Codable, Sendable {
    /// The namespace.
    public var namespace: String
    /// The indexed fields, such as `price:number` or `variants[].colour`.
    public var fields: [String]
    /// The fields that are indexed for full-text search.
    public var text: [String]
    /// How that text is tokenised: `words` or `trigrams`.
    public var parts: String
    /// The collation, as a BCP 47 language tag; nil for the default order.
    public var locale: String?
    /// Problems with the stored values. Only the response for a single index has them.
    public var warnings: [QueryWarning]?

    /// Creates an entry.
    public init(namespace: String, fields: [String], text: [String], parts: String) {
        self.namespace = namespace
        self.fields = fields
        self.text = text
        self.parts = parts
    }
}

/// The definitions of all indexes.
public struct IndexesView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// Sorted by namespace.
    public var indexes: [IndexView]

    /// Creates a list.
    public init(indexes: [IndexView]) { self.indexes = indexes }
}

/// A saved SQL statement, which an operator defines and clients run by name.
public struct StatementView: Codable, Sendable {
    /// Its name.
    public var name: String
    /// One `SELECT`.
    public var sql: String
    /// The names of the `?` placeholders, in order.
    public var parameters: [String]

    /// Creates an entry.
    public init(name: String, sql: String, parameters: [String]) {
        self.name = name
        self.sql = sql
        self.parameters = parameters
    }
}

/// The saved statements that the caller may run.
public struct StatementsView: Codable, Sendable {
    /// The API version.
    public var v = meshAPIVersion
    /// Sorted by name.
    public var statements: [StatementView]

    /// Creates a list.
    public init(statements: [StatementView]) { self.statements = statements }
}
