// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

extension PurgeState {
    /// Tells the change feed why a key's records are gone: an operator erased them, or they
    /// expired. Returns nil for other causes: a revocation, a repair, or a deletion whose tombstone
    /// was purged before it arrived here.
    func removalCause(of name: KeyName, in snapshot: any RecordSnapshot, root: RootDocument) throws
        -> Removal?
    {
        // Only an erased key has a `firstSurvivingStamp`. An erasure deletes its feed entries
        // before it completes, so it can be the cause only while it is pending.
        if let erasures = erasures[name.scope], erasures.firstSurvivingStamp(of: name.key) != nil,
            try Eraser.isPending(erasures, of: name.scope, snapshot)
        {
            return .erased
        }
        // Otherwise the records have expired, if the namespace's newest policy lets any expire.
        guard let key = SystemNamespaces.policyKey(of: name.scope.namespace) else { return nil }
        let policyBodies = try snapshot.versions(of: key).map(\.version.record.body)
        return PolicyDocument.ordered(policyBodies, root: root).first.flatMap(Removal.init)
    }
}
