// SPDX-License-Identifier: Apache-2.0

/// Reads which version of a key a server holds, without its value.
package enum KeyVersion {
    /// The ETag of a key's value or of its tombstone. Nil if it has neither.
    package static func etag(
        of key: String, in namespace: String, site: String?, at client: NodeClient
    ) async throws -> String? {
        let call = APICall(path: APICall.target(namespace, key, site: site))
        let response: ResponseParts = try await client.connection.parts(call)
        guard case .head(let head) = response.first else {
            throw ClientError.unreachable("the server sent no response")
        }
        guard head.status == 200 || head.status == 404 else {
            throw ClientError.unexpected("reading a key returned the status \(head.status)")
        }
        return head.header("ETag")?.unquoted
    }
}
