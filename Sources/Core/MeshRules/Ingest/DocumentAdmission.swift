// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
package import MeshCore
internal import MeshReplication
internal import MeshTrust

/// Validates records whose body is a system document, such as a release or a revocation.
///
/// A document carries its own signatures, so it is valid no matter who wrote the enclosing record.
/// Any server may therefore relay a document, but no server can forge one. Policies are stricter:
/// an operator signs the policy, and only the centre may write the record.
package enum DocumentAdmission {
    /// Whether a scope's records carry their own signatures, and so survive their author's
    /// revocation.
    package static func holdsSignedDocuments(_ scope: Scope) -> Bool {
        scope.namespace == ContentSpecification.namespace
            || scope.namespace == Revocation.namespace || scope.namespace == Inventory.namespace
            || scope.namespace == Erasure.namespace
            || scope.namespace == FleetChange.namespace
            || scope.namespace == FleetChange.laterNamespace
    }

    /// Whether a key holds a namespace's signed policies, all of which share that one key.
    static func isPolicyKey(_ key: RecordKey) -> Bool {
        key.utf8.starts(with: Array("namespaces/".utf8))
    }

    static func validate(_ record: Record, in scope: Scope, root: RootDocument) throws(Refusal) {
        try validate(record.kind, record.key, body: record.body, in: scope, root: root)
    }

    static func validate(
        _ kind: Record.Kind, _ key: RecordKey, body: [UInt8], in scope: Scope,
        root: RootDocument
    ) throws(Refusal) {
        switch scope.namespace {
        case ContentSpecification.namespace:
            guard kind == .put, let signed = try? SignedRelease(decoding: body, root: root),
                signed.release.audience == scope.audience,
                let expectedKey = try? SignedRelease.key(
                    signed.release.channel, signed.release.number),
                expectedKey == key
            else { throw .badRelease }
        case Revocation.namespace:
            guard kind == .put, let revocation = try? Revocation(decoding: body, root: root),
                revocation.key == key
            else { throw .badRevocation }
        case FleetChange.namespace, FleetChange.laterNamespace:
            guard kind == .put, let change = try? FleetChange(decoding: body, root: root),
                key.description == change.id.description, change.scope == scope
            else { throw .badPolicy }
        case Inventory.namespace:
            guard kind == .put, key == Inventory.key(of: Inventory.name(of: body)) else {
                throw .badInventory
            }
        case PurgeList.namespace:
            guard kind == .put, (try? PurgeList(decoding: body)) != nil else { throw .badPurgeList }
        case Erasure.namespace:
            guard kind == .put, let erasure = try? Erasure(decoding: body, root: root),
                Erasure.scope(for: erasure.scope) == scope, erasure.key == key
            else { throw .badErasure }
        case NamespacePolicy.meshNamespace:
            guard isPolicyKey(key) else { return }
            guard kind == .put, let namespace = NamespacePolicy.namespace(of: key),
                let document = try? PolicyDocument(decoding: body, root: root),
                document.namespace == namespace
            else { throw .badPolicy }
        default: return
        }
    }
}
