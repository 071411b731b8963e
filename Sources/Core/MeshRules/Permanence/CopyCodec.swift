// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
package import MeshCore
internal import MeshReplication

/// Stores a copy of a `PermanentRecord` in a site's `_status` scope. A permanent record, such as a
/// policy, must stay in force even if the log that carried it is revoked or lost.
///
/// Both the site and the centre may write that scope, and every release replicates it.
package enum CopyCodec {
    private static let prefix: [UInt8] = Array("copy/".utf8)
    private static let contentType: String = "application/vnd.mesh.copy"

    package static func statusScope(at site: String) -> Scope {
        Scope(namespace: ContentSpecification.statusNamespace, audience: .site(site))
    }

    package static func isStatus(_ scope: Scope) -> Bool {
        scope.namespace == ContentSpecification.statusNamespace
    }

    /// The prefix of the copies' keys; nil if the scope holds no copies.
    package static func keyPrefix(in scope: Scope) -> [UInt8]? { isStatus(scope) ? prefix : nil }

    /// All copies of a record have the same key, whichever server has signed (endorsed) the copy.
    package static func write(of copy: RecordCopy) throws(KeyError) -> Write {
        let id: String = Hex.encode(copy.record.id.array.prefix(16))
        let key = try RecordKey(validating: prefix + id.utf8)
        return Write(.put, key, contentType: contentType, body: copy.encoded)
    }
}
