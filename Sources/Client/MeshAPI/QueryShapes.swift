// SPDX-License-Identifier: Apache-2.0

/// By which fields the records of a namespace are found.
public struct IndexView: Codable, Sendable {
    /// The namespace.
    public var namespace: String
    /// `price:number`, `variants[].colour`.
    public var fields: [String]
    /// The fields whose text is searched.
    public var text: [String]
    /// How that is cut: `words` or `trigrams`.
    public var parts: String
    /// The language whose order text has, as a BCP 47 tag; nil for the default order.
    public var locale: String?
    /// Problems with the stored values. Only the response for a single index has them.
    public var warnings: [QueryWarning]?

    /// Fills in a line.
    public init(namespace: String, fields: [String], text: [String], parts: String) {
        self.namespace = namespace
        self.fields = fields
        self.text = text
        self.parts = parts
    }
}

/// The definitions of all indexes.
public struct IndexesView: Codable, Sendable {
    /// `meshAPIVersion`.
    public var v = meshAPIVersion
    /// By namespace.
    public var indexes: [IndexView]

    /// Fills in the list.
    public init(indexes: [IndexView]) { self.indexes = indexes }
}

/// A statement that an operator has written for others.
public struct StatementView: Codable, Sendable {
    /// Its name.
    public var name: String
    /// One `SELECT`.
    public var sql: String
    /// What fills the places marked `?`, in their order.
    public var parameters: [String]

    /// Fills in a line.
    public init(name: String, sql: String, parameters: [String]) {
        self.name = name
        self.sql = sql
        self.parameters = parameters
    }
}

/// The statements that whoever asks may run.
public struct StatementsView: Codable, Sendable {
    /// `meshAPIVersion`.
    public var v = meshAPIVersion
    /// By name.
    public var statements: [StatementView]

    /// Fills in the list.
    public init(statements: [StatementView]) { self.statements = statements }
}
