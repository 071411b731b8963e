// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
package import MeshCore
internal import MeshReplication

/// Wraps a permanent record in a record of a site's `_status` scope.
///
/// Both the site and the centre may write that scope, and every release replicates it.
package enum CopyCodec {
    private static let prefix: [UInt8] = Array("copy/".utf8)
    private static let contentType: String = "application/vnd.mesh.copy"

    package static func scope(at site: String) -> Scope {
        Scope(namespace: ContentSpecification.statusNamespace, audience: .site(site))
    }

    package static func isStatus(_ scope: Scope) -> Bool {
        scope.namespace == ContentSpecification.statusNamespace
    }

    /// The prefix of the copies' keys; nil if the scope holds no copies.
    package static func keyPrefix(in scope: Scope) -> [UInt8]? { isStatus(scope) ? prefix : nil }

    /// The same record always gives the same write, so a server can check that a copy is intact.
    package static func write(of record: PermanentRecord) throws(KeyError) -> Write {
        let key = try RecordKey(validating: prefix + Hex.encode(record.id.array.prefix(16)).utf8)
        return Write(.put, key, contentType: contentType, body: record.encoded)
    }
}
