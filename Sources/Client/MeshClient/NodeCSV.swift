// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// SQL results of any size, and the state of an index.
extension NodeClient {
    /// The statement whose result is wanted.
    public enum SQLSource: Sendable {
        /// The body of `POST /v1/sql`.
        case request([UInt8])
        /// A saved statement and the values of its parameters.
        case statement(String, [(String, String)])
    }

    /// Passes the result of a statement to `receive` as CSV, piece by piece.
    ///
    /// - Parameter escapingFormulas: whether text that a spreadsheet would evaluate gets a leading
    ///   apostrophe.
    /// - Throws: if the statement fails or the response is incomplete.
    public func csv(
        of source: SQLSource, escapingFormulas: Bool = true, receive: ([UInt8]) throws -> Void
    ) async throws -> [QueryWarning] {
        var call =
            switch source {
            case .request(let body): APICall("POST", "/v1/sql", json: body)
            case .statement(let name, let values):
                APICall(path: Path.path(ofStatement: name, values))
            }
        call.headers.append(("Accept", escapingFormulas ? "text/csv" : "text/csv; escape=none"))
        let warnings = try await connection.download(call, receive: receive).header("Mesh-Warnings")
        return try warnings.map { try MeshJSON.decode([QueryWarning].self, from: Data($0.utf8)) }
            ?? []
    }

    /// The definition of one index, with warnings about the values that the server holds.
    public func index(of namespace: String) async throws -> IndexView {
        try await get("/v1/indexes/\(Path.escape(namespace))")
    }
}
