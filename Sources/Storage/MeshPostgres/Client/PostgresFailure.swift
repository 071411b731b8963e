// SPDX-License-Identifier: Apache-2.0

internal import MeshPQ
internal import MeshStore

/// An error of the database or of the connection to it, classified by what can be done about it.
struct PostgresFailure: Error {
    enum Kind {
        /// No connection could be made, or it broke. A COMMIT in flight has an unknown outcome.
        case disconnected
        /// The server stopped responding. A COMMIT in flight has an unknown outcome.
        case timedOut
        /// A COMMIT took effect on the primary, but no synchronous replica has confirmed it.
        case unconfirmed
        /// The store's tables or its row are absent, as before or during a restore.
        case missing
        /// A serialization failure or a deadlock. The transaction was rolled back.
        case conflict
        /// A row or an object already exists.
        case duplicate
        case diskFull
        case readOnly
        /// A lock timeout, a cancelled statement, or a shortage of memory or connections.
        case overloaded
        /// Anything that waiting does not cure, such as a missing privilege.
        case permanent
    }

    let kind: Kind
    let message: String

    init(_ kind: Kind, _ message: String) {
        self.kind = kind
        self.message = message.split(whereSeparator: \.isWhitespace).joined(separator: " ")
    }

    static func missing(_ detail: String) -> PostgresFailure {
        PostgresFailure(.missing, "the store is missing or incomplete: \(detail)")
    }

    init(_ error: PQError) {
        let state: String = error.sqlState
        let kind: Kind =
            switch state {
            case _ where error.isTimeout: .timedOut
            case _ where error.endsSession: .disconnected
            case "40001", "40P01": .conflict
            case "23505", "42P06", "42P07", "42710": .duplicate
            // No such schema, table, or constraint for ON CONFLICT.
            case "3F000", "42P01", "42P10": .missing
            case "53100": .diskFull
            case "25006": .readOnly
            case _ where ["53", "55", "57"].contains(state.prefix(2)): .overloaded
            default: .permanent
            }
        let text: String = error.message + (state.isEmpty ? "" : " (SQLSTATE \(state))")
        self = kind == .missing ? .missing(text) : PostgresFailure(kind, text)
    }

    /// Whether the connection must be dropped, and a COMMIT that was sent has an unknown outcome.
    var isConnectionError: Bool {
        kind == .disconnected || kind == .timedOut || kind == .unconfirmed
    }

    var storeError: StoreError {
        switch kind {
        case .diskFull: .diskFull
        case .permanent, .duplicate: .database(code: 1, message: message)
        case .disconnected, .timedOut, .unconfirmed, .missing, .conflict, .readOnly, .overloaded:
            .unavailable(message)
        }
    }

    static func translating<T>(_ body: () throws -> T) throws -> T {
        do { return try body() } catch let failure as PostgresFailure { throw failure.storeError }
    }
}
