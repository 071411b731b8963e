// SPDX-License-Identifier: Apache-2.0

/// Asks a server whether it would accept a batch.
package enum BatchDryRun {
    /// Throws what the batch would throw, and writes nothing.
    ///
    /// - Returns: False if the server that would store it is too old to check it.
    package static func check(_ json: [UInt8], optionalKey: String?, at client: NodeClient)
        async throws -> Bool
    {
        var call = APICall("POST", "/v1/batch/dry-run", json: json)
        if let optionalKey { call.headers.append(("Idempotency-Key", optionalKey)) }
        do { _ = try await client.connection.perform(call) } catch let problem as Problem
            where problem.code == ErrorCode.notFound.rawValue
        {
            return false
        }
        return true
    }
}
