// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
internal import MeshReplication
package import MeshTrust

/// A record that stays in force when the log that carried it is revoked, forked or rolled back.
///
/// Each one is signed by an operator or only denies access, so a stolen server gains no way to
/// destroy data. The article `PermanentRecords` is the specification.
package struct PermanentRecord: Hashable, Sendable {
    package enum Kind: Sendable {
        case tokenRevocation, policy, erasure, fleetChange

        package init?(_ scope: Scope) {
            switch scope.namespace {
            case AppToken.namespace: self = .tokenRevocation
            case NamespacePolicy.meshNamespace: self = .policy
            case Erasure.namespace: self = .erasure
            case FleetChange.namespace, FleetChange.laterNamespace: self = .fleetChange
            default: return nil
            }
        }

        /// The key prefix of the permanent records. The scope's other keys are ordinary records.
        package var keyPrefix: [UInt8] {
            switch self {
            case .tokenRevocation: Array("revoked/".utf8)
            case .policy: Array("namespaces/".utf8)
            case .erasure, .fleetChange: []
            }
        }

        fileprivate var contentType: String {
            switch self {
            case .tokenRevocation: AppToken.contentType
            case .policy: NamespacePolicy.contentType
            case .erasure: Erasure.contentType
            case .fleetChange: FleetChange.contentType
            }
        }
    }

    package let kind: Kind
    package let name: KeyName
    package let body: [UInt8]

    /// Returns nil for an ordinary record. This verifies nothing.
    package init?(_ name: KeyName, body: [UInt8]) {
        guard let kind = Kind(name.scope), name.key.utf8.starts(with: kind.keyPrefix) else {
            return nil
        }
        // The key alone revokes a token, so different bodies must not make different records.
        (self.kind, self.name, self.body) = (kind, name, kind == .tokenRevocation ? [] : body)
    }

    init(from reader: inout WireReader) throws(WireError) {
        guard try reader.u8() == 1 else { throw .invalid("permanent record version") }
        let scope: Scope = try reader.scope()
        let keyBytes: [UInt8] = try reader.medium("key", limit: RecordKey.byteCountMax)
        let body: [UInt8] = try reader.medium("body", limit: Record.bodyBytesMax)
        guard let key = try? RecordKey(validating: keyBytes),
            SystemNamespaces.policy(of: scope.namespace)?.has(scope) == true,
            let record = Self(KeyName(scope: scope, key: key), body: body), record.body == body
        else { throw .invalid("permanent record") }
        self = record
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        writer.u8(1)
        writer.scope(name.scope)
        writer.medium(name.key.utf8)
        writer.medium(body)
        return writer.bytes
    }

    package var id: Digest { Blake2b.hash(encoded) }

    /// The write that restores this record in its original scope.
    package var write: Write { Write(.put, name.key, contentType: kind.contentType, body: body) }

    /// For a token revocation, the key of the revoked token.
    package var revokedToken: KeyName? {
        guard kind == .tokenRevocation else { return nil }
        let bytes: [UInt8] = AppToken.prefix + name.key.utf8.dropFirst(kind.keyPrefix.count)
        return (try? RecordKey(validating: bytes)).map { KeyName(scope: name.scope, key: $0) }
    }

    /// Whether this record is among the live versions of its key. The bodies are compared only for
    /// a policy, because the key of any other kind has only one possible value.
    package func isAmong(_ versions: [RecordVersion]) -> Bool {
        versions.contains { kind != .policy || $0.record.body == body }
    }

    /// Whether the signing key is current, or the record was allowlisted when that key was retired.
    package func isValid(under root: RootDocument) -> Bool {
        switch kind {
        case .tokenRevocation: true
        case .policy: (try? PolicyDocument(verified: body))?.isValid(under: root) == true
        case .erasure: (try? Erasure(verified: body))?.isValid(under: root) == true
        case .fleetChange: (try? FleetChange(verified: body))?.isValid(under: root) == true
        }
    }
}
